// Groups of callers compete within their group, and never with another one (T17). One group
// has slow functions, so its claims last. No other group may wait for them.
import type { KvClient, ScanOptions } from "../../../shared/client/client.ts";
import { Process } from "../world/process.ts";
import { between, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import { type Application, type ApplicationContext, sleep } from "./application.ts";
import { applicationClient } from "./library-client.ts";

const SLOW_MS = 800;
/** From the end of a function to the next one of its group: a commit, a claim, and a short backoff. */
const IDLE_MS_MAX = 400;
const PARTITION = "bookings~";

interface Layout {
  /** Each group is an application, and all use the same names. */
  readonly hasApplications?: true;
  /** Undefined: it reads one key, and writes that. */
  rangeOf(group: number, groups: number): Pick<ScanOptions, "prefix" | "from" | "to"> | undefined;
}

const LAYOUTS: Readonly<Record<string, Layout>> = {
  prefixes: { rangeOf: (group) => ({ prefix: `${PARTITION}${group}:` }) },
  bounds: {
    rangeOf: (group, groups) => ({
      prefix: PARTITION,
      from: group === 0 ? undefined : `${group}`,
      to: group === groups - 1 ? undefined : `${group + 1}`,
    }),
  },
  "ranges of applications": { hasApplications: true, rangeOf: () => ({ prefix: PARTITION }) },
  "keys of applications": { hasApplications: true, rangeOf: () => undefined },
};

export class Neighbours implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #world: World;
  #bookings = 0;

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, _number: number, random: Random): () => Promise<void> {
    return async () => {
      const name = pick(random, Object.keys(LAYOUTS))!;
      const layout = LAYOUTS[name]!;
      const numbers = Array.from({ length: between(random, 2, 4) }, (_, group) => group);
      const clients = await Promise.all(
        numbers.map(async (group) => (layout.hasApplications ? await this.#connect(group) : kv)),
      );
      const groups = numbers.map((number) => ({
        name: `group ${number} of ${name}`,
        number,
        kv: clients[number]!,
        range: layout.rangeOf(number, numbers.length),
        running: 0,
        idleSince: undefined,
      }));
      const slow = pick(random, groups)!;
      let isOver = false;
      const callers = (call: () => Promise<void>): Promise<unknown> =>
        Promise.all(Array.from({ length: between(random, 2, 3) }, call));
      const fast = groups
        .filter((group) => group !== slow)
        .map((group) =>
          callers(async () => {
            const thinkMs = pick(random, [20, 100]);
            do await this.#book(group, thinkMs);
            while (!isOver);
          }),
        );
      await callers(() => this.#book(slow, SLOW_MS));
      isOver = true;
      await Promise.all(fast);
      for (const client of clients) if (client !== kv) await client.close();
    };
  }

  async #connect(group: number): Promise<KvClient> {
    const world = this.#world;
    const app = `tenant${group}`;
    const token = await new Promise((resolve) => world.request({ op: "addapp", app }, (got) => resolve(got["token"])));
    return await applicationClient(world, new Process(`client of ${app}`, world.timers), String(token));
  }

  async #book(group: Group, thinkMs: number): Promise<void> {
    const { timers } = this.#world;
    const { kv, range, number } = group;
    await kv.transaction(async (tx) => {
      const idleMs = group.running++ > 0 ? 0 : Math.round(timers.now - (group.idleSince ?? timers.now));
      if (idleMs > IDLE_MS_MAX) this.violation ??= `T17: ${group.name} has waited ${idleMs} ms for no claim of its own`;
      if (range) for await (const key of tx.scan(range)) void key;
      else await tx.get("counter");
      await sleep(thinkMs);
      const booking = `${PARTITION}${number}:${++this.#bookings}`;
      tx.put(range ? booking : "counter", booking);
      group.running--;
      group.idleSince = timers.now;
    });
  }
}

interface Group {
  readonly name: string;
  readonly number: number;
  readonly kv: KvClient;
  readonly range: ReturnType<Layout["rangeOf"]>;
  /** Its functions that run now. */
  running: number;
  idleSince: number | undefined;
}
