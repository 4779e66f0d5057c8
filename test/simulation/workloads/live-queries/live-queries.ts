// Each client writes to its own shelf, and has live queries on all shelves. Every result and every
// error of a function is judged. When the writes have stopped, each query must become current.
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import { isRetryable } from "../../../../shared/client/requests/retries/retry-transient.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import { type Application, type ApplicationContext, sleep } from "../application.ts";
import { insist } from "../collections/library-calls.ts";
import { Judge } from "./judge.ts";
import { ask, drawQuestion, type Question, type Reading } from "./readings.ts";
import { buildIndex, itemsOf, Shelf } from "./shelf.ts";

const STEPS = 25;
const LAST_STEPS = 8;
const VIEWERS = 2;
/** Until the faults have healed. A later reconnect would hide a missed change. */
const HEAL_MS = 3_000;
const POLL_MS = 250;
/** An expired key waits for the sweep. */
const POLLS_MAX = 160;

class Thrown extends Error {
  readonly readings: readonly Reading[];

  constructor(readings: readonly Reading[]) {
    super("the function has thrown");
    this.readings = readings;
  }
}

export class LiveQueries implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #world: ApplicationContext["world"];
  readonly #shelves: Shelf[] = [];
  readonly #arrivals = new Map<string, number>();

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, number: number, random: Random): () => Promise<void> {
    const shelf = new Shelf(`s${number}`);
    const isFirst = this.#shelves.push(shelf) === 1;
    const pauseMsMax = pick(random, [0, 30, 200])!;
    const write = async (steps: number): Promise<void> => {
      for (let left = steps; left > 0; left--) await shelf.write(kv, random).then(() => sleep(random() * pauseMsMax));
    };
    return async () => {
      if (isFirst) await insist(() => itemsOf(kv).prepare());
      await this.#meet("prepared");
      const stop = new AbortController();
      const viewers = Array.from({ length: VIEWERS }, (_, at) =>
        this.#view(kv, this.#world.stream(`viewer ${at} of ${number}`), stop.signal),
      );
      await Promise.all([write(STEPS), isFirst && chance(random, 0.4) && buildIndex(kv)]);
      await this.#meet("written");
      this.#world.areFaultsPaused = true;
      await sleep(HEAL_MS);
      await write(LAST_STEPS);
      await this.#meet("finished");
      for (let polls = 0; !viewers.every(({ isCurrent }) => isCurrent()) && !this.violation; await sleep(POLL_MS))
        if (++polls === POLLS_MAX) this.violation = `W16: a live query of client ${number} stays out of date`;
      stop.abort();
      await Promise.all(viewers.map(({ ended }) => ended));
    };
  }

  async #meet(place: string): Promise<void> {
    this.#arrivals.set(place, (this.#arrivals.get(place) ?? 0) + 1);
    while (this.#arrivals.get(place)! < this.#shelves.length) await sleep(POLL_MS);
  }

  /** After an error, it begins a new query. */
  #view(kv: KvClient, random: Random, signal: AbortSignal): { ended: Promise<void>; isCurrent: () => boolean } {
    const judge = new Judge(this.#shelves);
    const read = this.#drawFunction(kv, random);
    const loopMs = pick(random, [0, 0, 300])!;
    let last: readonly Reading[] | undefined;
    const got = (readings: readonly Reading[]): void => {
      this.violation ??= judge.check(readings);
      last = readings;
    };
    const follow = async (): Promise<void> => {
      let before: string | undefined;
      try {
        for await (const readings of kv.watchQuery(read, { signal })) {
          if (JSON.stringify(readings) === before) this.violation ??= `W16: a result is repeated: ${before}`;
          before = JSON.stringify(readings);
          got(readings);
          await sleep(loopMs);
        }
      } catch (error) {
        if (error instanceof Thrown) got(error.readings);
        else if (before !== undefined || !isRetryable(error))
          this.violation ??= `W16: a loop ends with ${String(error)}`;
      }
    };
    const followAll = async (): Promise<void> => {
      while (!signal.aborted) await follow().then(() => sleep(random() * 500, signal));
    };
    return { ended: followAll(), isCurrent: () => last !== undefined && judge.isCurrent(last) };
  }

  /** What it has seen decides what it reads next, so its runs keep meeting new keys. */
  #drawFunction(kv: KvClient, random: Random): (tx: Transaction) => Promise<Reading[]> {
    const shelves = this.#shelves.map(({ name }) => name);
    const questions = (length: number): Question[] => Array.from({ length }, () => drawQuestion(random, shelves));
    const first = questions(between(random, 1, 6));
    const branches = Array.from({ length: between(random, 1, 6) }, () => questions(between(random, 1, 4)));
    const [thinkMs, mayThrow] = [pick(random, [0, 0, 20, 150])!, chance(random, 0.25)];
    return async (tx) => {
      const readings = await Promise.all(first.map((question) => ask(kv, tx, question)));
      for (const question of branches[sumOf(readings) % branches.length]!) {
        await sleep(thinkMs);
        readings.push(await ask(kv, tx, question));
      }
      if (mayThrow && sumOf(readings) % 4 === 0) throw new Thrown(readings);
      return readings;
    };
  }
}

function sumOf(readings: readonly Reading[]): number {
  return Buffer.from(readings.map(({ seen }) => seen).join()).reduce((sum, byte) => sum + byte, 0);
}
