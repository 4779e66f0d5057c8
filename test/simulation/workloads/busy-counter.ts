// Many callers take the next number of one counter, in transactions (T17). No number may be given
// twice, and none may be skipped. Without faults, no call may fail, or be overtaken by many others.
import type { KvClient, StandardSchema, Transaction } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { between, pick, type Random } from "../world/random.ts";
import { type Application, type ApplicationContext, sleep } from "./application.ts";

const KEY = "counter";
const RANGE = "numbers~";
const CALLS = 6;
/** Each rival may pass once before the call has its claim, and once because its own is older. */
const OVERTAKES_PER_CALLER_MAX = 2;

interface Counter {
  readonly id: string;
  readonly value: number;
}

const schema: StandardSchema<Counter> = {
  "~standard": { version: 1, validate: (value) => ({ value: value as Counter }) },
};

/** @param think The rest of the function. */
type Next = (kv: KvClient, think: () => Promise<void>) => Promise<number>;

async function nextOfKey(tx: Transaction): Promise<number> {
  const number = Number((await tx.get(KEY))?.text() ?? 0) + 1;
  tx.put(KEY, `${number}`);
  return number;
}

function inTransaction(work: (tx: Transaction, kv: KvClient) => Promise<number>): Next {
  return (kv, think) =>
    kv.transaction(async (tx) => {
      const number = await work(tx, kv);
      await think();
      return number;
    });
}

const WAYS: Readonly<Record<string, Next>> = {
  key: inTransaction(nextOfKey),
  "key and message": inTransaction((tx, kv) => (tx.add(kv.stream("log"), {}), nextOfKey(tx))),
  range: inTransaction(async (tx) => {
    let number = 1;
    for await (const last of tx.scan({ prefix: RANGE, reverse: true, limit: 1 }))
      number = Number(last.slice(RANGE.length)) + 1;
    tx.put(RANGE + `${number}`.padStart(6, "0"), "taken");
    return number;
  }),
  record: inTransaction(async (tx, kv) => {
    const counters = kv.collection("counters", { schema });
    const value = ((await counters.get(KEY, { tx }))?.value ?? 0) + 1;
    await counters.put({ id: KEY, value }, { tx });
    return value;
  }),
};

export class BusyCounter implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #context: ApplicationContext;
  readonly #way: string;
  readonly #numbers = new Set<number>();
  #unknown = 0;
  #callers = 0;
  #overtakesMax = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
    this.#way = pick(context.world.stream("busy counter"), Object.keys(WAYS)) as string;
  }

  begin(kv: KvClient, _number: number, random: Random): () => Promise<void> {
    const callers = between(random, 1, 6);
    this.#callers += callers;
    return async () => {
      if (this.#way === "record") await kv.collection("counters", { schema }).prepare().catch(ignore);
      await Promise.all(Array.from({ length: callers }, () => this.#callOften(kv, pick(random, [0, 0, 5, 100]))));
    };
  }

  judge(): string | undefined {
    const { world, countsServed } = this.#context;
    const [highest, given] = [Math.max(0, ...this.#numbers), this.#numbers.size];
    world.trace(`${this.#callers} callers by ${this.#way}: up to ${this.#overtakesMax} commits have passed one call`);
    if (highest > given + this.#unknown)
      return `T17: the counter is at ${highest}, after ${given} confirmed and ${this.#unknown} unknown calls`;
    if (countsServed && this.#overtakesMax > OVERTAKES_PER_CALLER_MAX * this.#callers)
      return `T17: ${this.#overtakesMax} commits have passed one call, with ${this.#callers} callers`;
    return undefined;
  }

  async #callOften(kv: KvClient, thinkMs: number): Promise<void> {
    for (let left = CALLS; left > 0; left--) await this.#call(kv, thinkMs);
  }

  async #call(kv: KvClient, thinkMs: number): Promise<void> {
    // Until its first commit, nothing can know of a transaction.
    let givenBefore: number | undefined;
    const think = async (): Promise<void> => {
      await sleep(thinkMs);
      givenBefore ??= this.#numbers.size;
    };
    try {
      const number = await (WAYS[this.#way] as Next)(kv, think);
      if (this.#numbers.has(number)) this.violation ??= `T17: two transactions have got the number ${number}`;
      this.#overtakesMax = Math.max(this.#overtakesMax, this.#numbers.size - (givenBefore ?? 0));
      this.#numbers.add(number);
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      if (error.outcome === "unknown") this.#unknown++;
      if (this.#context.countsServed || "gaveWay" in error.details)
        this.violation ??= `T17: a transaction has failed: ${error.message}`;
    }
  }
}

function ignore(error: unknown): void {
  if (!(error instanceof KvError)) throw error;
}
