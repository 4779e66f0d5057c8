// Reads at level `one`, which storage nodes answer by themselves. They may be stale, so
// they have a history of their own.
//
// A node that has hidden an expired value must not show it again (E5). That would mean that its
// time went back.
import { format, type Version } from "../../../shared/model/record.ts";
import { HistoryRecorder } from "../checkers/history.ts";
import { Process } from "../world/process.ts";
import { pick, type Random } from "../world/random.ts";
import { RpcConnection, type World } from "../world/world.ts";

/** Asks a random node for a random key, again and again. */
export class DirectReads {
  readonly history: HistoryRecorder;
  readonly #world: World;
  readonly #keys: readonly string[];
  readonly #process: Process;
  readonly #random: Random;
  /** Values that a node has hidden, and when it was first known. */
  readonly #hidden = new Map<string, number>();
  /** A description of the first expired value that came back. */
  cameBack: string | undefined;

  constructor(world: World, keys: readonly string[]) {
    this.#world = world;
    this.#keys = keys;
    this.history = new HistoryRecorder({ now: () => Math.round(world.timers.now * 1e6) });
    this.#process = new Process("direct reader", world.timers);
    this.#process.start();
    this.#random = world.stream(this.#process.name);
  }

  /** @param everyMs Mean time between two reads */
  start(everyMs: number): void {
    const { timers } = this.#world;
    const random = this.#random;
    timers.after(random() * 2 * everyMs, () => {
      this.#read();
      this.start(everyMs);
    });
  }

  #read(): void {
    const { nodes, network, timers } = this.#world;
    const random = this.#random;
    const key = pick(random, this.#keys) ?? "";
    const handle = this.history.invoke({ client: 0, op: "get", key });
    const address = pick(random, [...nodes.keys()]) ?? "";
    const rpc = new RpcConnection(network, this.#process, address);
    const askedAt = timers.now;
    rpc.ask({ op: "read", key }, ({ status, version, origin = version, value }) => {
      rpc.close();
      if (status !== "ok") return;
      handle.ok({ result: { value: value as string | null, version: format(origin as Version) } });
      const read = `${key} at ${format(version as Version)} from ${address} in its life ${nodes.get(address)?.process.life}`;
      const hiddenAt = this.#hidden.get(read) ?? Infinity;
      if (value === null) this.#hidden.set(read, Math.min(hiddenAt, timers.now));
      else if (hiddenAt < askedAt) this.cameBack ??= `E5: ${read} was absent at ${hiddenAt}, and back at ${askedAt}`;
    });
  }
}
