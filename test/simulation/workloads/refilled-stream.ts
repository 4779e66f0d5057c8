// Clients add to a stream and read it, while it is deleted again and again (S5, S6). Each deletion
// begins a generation, which the messages name. Checks that no reader mixes generations, and that
// only a deletion during its life ends it.
import type { KvClient } from "../../../shared/client/client.ts";
import { headKey } from "../../../shared/model/stream.ts";
import { KvError } from "../../../shared/errors.ts";
import { chance, type Random } from "../world/random.ts";
import type { Application, ApplicationContext } from "./application.ts";

const STREAM = "room";
/** The number of deletions. An add checks it. */
const GENERATION = "generation";
const DELETES = 0.2;

export class RefilledStream implements Application {
  readonly keys = [GENERATION, headKey(STREAM)];
  violation: string | undefined;
  readonly #world: ApplicationContext["world"];
  /** The highest generation that a deletion was confirmed to begin, and that one may have begun. */
  #confirmed = 0;
  #sent = 0;

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, client: number, random: Random): () => Promise<void> {
    return async () => {
      // A new reader shares the watch of the older ones, which may lag behind what it has read.
      void this.#read(kv, client);
      try {
        await (chance(random, DELETES) ? this.#delete(kv) : this.#add(kv));
      } catch (error) {
        if (!(error instanceof KvError)) throw error;
      }
    };
  }

  async #add(kv: KvClient): Promise<void> {
    const { generation, atomic } = await inGeneration(kv);
    await atomic.add(kv.stream(STREAM), generation).commit();
  }

  async #delete(kv: KvClient): Promise<void> {
    const { generation, atomic } = await inGeneration(kv);
    const head = await kv.get(headKey(STREAM));
    if (!head) return;
    for await (const key of kv.scan({ prefix: `${STREAM}~` })) atomic.delete(key);
    this.#sent = Math.max(this.#sent, generation + 1);
    await atomic.check(head.key, head.version).increment(GENERATION).commit();
    this.#confirmed = Math.max(this.#confirmed, generation + 1);
    this.#world.trace(`the stream is deleted, and generation ${generation + 1} begins`);
  }

  async #read(kv: KvClient, client: number): Promise<void> {
    const oldest = this.#confirmed;
    let last: number | undefined;
    try {
      for await (const { id, value } of kv.stream<number>(STREAM).read({ after: 0 })) {
        const got = `a reader of client ${client} got message ${id} of generation ${value}`;
        if (value < (last ?? oldest)) this.violation ??= `S6: ${got} in generation ${last ?? oldest}`;
        else if (value > (last ?? value)) this.violation ??= `S5: ${got} after one of ${last}`;
        last = value;
      }
    } catch (error) {
      const isExpected = error instanceof KvError && error.code === "CURSOR_EXPIRED" && this.#sent > oldest;
      if (!isExpected) this.violation ??= `client ${client} reads: ${String(error)}`;
    }
  }
}

/** Begins a commit that fails if the stream is deleted first. */
async function inGeneration(kv: KvClient): Promise<{ generation: number; atomic: ReturnType<KvClient["atomic"]> }> {
  const entry = await kv.get(GENERATION);
  return { generation: Number(entry?.text() ?? 0), atomic: kv.atomic().check(GENERATION, entry?.version ?? null) };
}
