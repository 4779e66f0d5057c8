// Applications that lose their network or are killed in the middle of a write. The network delivers
// what they had sent much later, as a kernel does with the bytes of a closed connection.
//
// Each application has keys of its own, and writes one rising number after the other. A read must
// never return a number below the last confirmed one (C14, C15), and an increment counts once.
import type { KvClient } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { type Application, type ApplicationContext, sleep } from "./application.ts";
import { libraryClient } from "./library-client.ts";
import { Process } from "../world/process.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

const TIMEOUTS_MS = [500, 2_000, 30_000] as const;
const CUT_MS_MAX = 10_000;
/** The successor of a killed process waits for the deadline of its write, and this much longer. */
const MARGIN_MS = 1_000;

export class LateWriters implements Application {
  readonly keys = [];
  readonly #world: World;
  readonly #writers: Writer[] = [];

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  get violation(): string | undefined {
    return this.#writers.find(({ violation }) => violation !== undefined)?.violation;
  }

  /** Each round has processes of its own, which can be killed. */
  begin(_kv: KvClient, number: number, random: Random): () => Promise<void> {
    const writer = new Writer(this.#world, number, random);
    this.#writers.push(writer);
    return () => writer.round();
  }

  judge(valueOf: (key: string) => unknown): string | undefined {
    this.#world.runFor(this.#world.network.faults.clientLateMsMax);
    for (const writer of this.#writers) writer.judge(valueOf);
    return this.violation;
  }
}

class Writer {
  violation: string | undefined;
  readonly #world: World;
  readonly #random: Random;
  readonly #name: string;
  readonly #register: string;
  readonly #counter: string;
  readonly #puts = { sent: 0, confirmed: 0 };
  readonly #increments = { sent: 0, confirmed: 0 };

  constructor(world: World, number: number, random: Random) {
    this.#world = world;
    this.#random = random;
    this.#name = `client writer ${number}`;
    this.#register = `register:${number}`;
    this.#counter = `counter:${number}`;
  }

  async round(): Promise<void> {
    const { timers } = this.#world;
    const random = this.#random;
    const process = new Process(this.#name, timers);
    await using kv = libraryClient(this.#world, process, 5_000);
    await this.#checkRegister(kv);
    await this.#put(kv, {});
    if (chance(random, 0.3)) return await this.#dieWhileWriting(kv, process);
    await this.#writeWhileCutOff(kv, process);
    await this.#put(kv, {});
    await sleep(random() * 3_000);
  }

  judge(valueOf: (key: string) => unknown): void {
    const [register, counter] = [valueOf(this.#register), valueOf(this.#counter)];
    if (register !== undefined) this.#sawRegister(Number(register));
    const { sent, confirmed } = this.#increments;
    if (counter === undefined || (Number(counter) >= confirmed && Number(counter) <= sent)) return;
    this.violation ??= `C14: ${this.#counter} is ${Number(counter)} after ${sent} increments, ${confirmed} confirmed`;
  }

  /** The client abandons the connection, or receives a reset. */
  async #writeWhileCutOff(kv: KvClient, process: Process): Promise<void> {
    const { timers, network } = this.#world;
    const random = this.#random;
    const reconnect = this.#cutOff();
    const cutMs = between(random, 50, CUT_MS_MAX);
    const aborting = new AbortController();
    if (chance(random, 0.5)) timers.after(random() * cutMs, () => aborting.abort());
    if (chance(random, 0.5)) timers.after(random() * cutMs, () => network.breakAll(process));
    const limits = { timeoutMs: pick(random, TIMEOUTS_MS), signal: aborting.signal };
    const written = chance(random, 0.6) ? this.#put(kv, limits) : this.#increment(kv, limits);
    await sleep(cutMs);
    reconnect();
    await written;
  }

  async #dieWhileWriting(kv: KvClient, process: Process): Promise<void> {
    const { network } = this.#world;
    const random = this.#random;
    const timeoutMs = between(random, 100, 2_000);
    const confirmed = await this.#put(kv, { timeoutMs: MARGIN_MS }); // the leader knows our clock
    if (!confirmed) return;
    const reconnect = this.#cutOff();
    const written = this.#put(kv, { timeoutMs });
    await sleep(10);
    process.die();
    network.breakAll(process);
    reconnect();
    await Promise.all([written, sleep(timeoutMs + MARGIN_MS)]);
  }

  /** Nothing that this process sends reaches a coordinator. @returns a function that ends this */
  #cutOff(): () => void {
    const { network, coordinators } = this.#world;
    for (const address of coordinators.keys()) network.block(this.#name, address);
    return () => {
      for (const address of coordinators.keys()) network.unblock(this.#name, address);
    };
  }

  async #put(kv: KvClient, limits: Limits): Promise<boolean> {
    const value = ++this.#puts.sent;
    const isConfirmed = await succeeds(kv.put(this.#register, String(value), limits));
    if (isConfirmed) this.#puts.confirmed = value;
    return isConfirmed;
  }

  async #increment(kv: KvClient, limits: Limits): Promise<boolean> {
    this.#increments.sent++;
    const isConfirmed = await succeeds(kv.increment(this.#counter, 1, limits));
    if (isConfirmed) this.#increments.confirmed++;
    return isConfirmed;
  }

  async #checkRegister(kv: KvClient): Promise<void> {
    await succeeds(kv.get(this.#register).then((entry) => this.#sawRegister(Number(entry?.text() ?? 0))));
  }

  #sawRegister(value: number): void {
    const { confirmed } = this.#puts;
    if (value < confirmed)
      this.violation ??= `C14, C15: ${this.#register} is ${value}, although the put of ${confirmed} was confirmed`;
  }
}

interface Limits {
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

async function succeeds(operation: Promise<unknown>): Promise<boolean> {
  try {
    await operation;
    return true;
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    return false;
  }
}
