// Several calls compete for the three numbers of a series of invoices, and each may only create a
// key (C21). A round brings together what otherwise rarely meets: writes in doubt, transactions that
// cover their keys only by a scan, and a crash right after a commit.
//
// Nothing replaces or deletes an invoice. So the oracle compares each outcome with its effect: a
// call that is ok has its key, and one that has failed has none.
import type { KvClient, Transaction } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { CommitFaults } from "../scenarios/commit-faults.ts";
import type { Message } from "../world/network.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import { type Application, type ApplicationContext, sleep } from "./application.ts";
import { Connected } from "./connected.ts";

const NUMBERS = [1, 2, 3] as const;
const ATTEMPTS_MAX = 4;
const TRANSACTION = "transaction";

type Outcome = "ok" | "failed" | "unknown";

interface Call {
  /** Also the value that it writes. */
  readonly name: string;
  readonly keys: readonly string[];
  /** Undefined while a transaction has found no free number. */
  key: string | undefined;
  outcome: Outcome;
}

export class Invoices implements Application {
  readonly keys = [];
  readonly violation = undefined;
  readonly #world: World;
  readonly #calls: Call[] = [];
  #series = 0;

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, number: number, random: Random): () => Promise<void> {
    const faults = new CommitFaults(this.#world, random);
    const connected = new Connected(this.#world, `client ${number} without the library`);
    return () => this.#round(kv, connected, faults, random);
  }

  judge(valueOf: (key: string) => unknown): string | undefined {
    const keys = new Set(this.#calls.flatMap((call) => call.keys));
    const values = new Map([...keys].map((key) => [key, valueOf(key)]));
    for (const call of this.#calls) {
      const { name, key, outcome } = call;
      if (outcome === "ok" && key !== undefined && values.get(key) !== name)
        return `C21: ${name} is ok, but "${key}" has ${JSON.stringify(values.get(key))}`;
      const stray = call.keys.find((each) => values.get(each) === name && (outcome === "failed" || each !== key));
      if (stray !== undefined) return `C21: ${name} is ${outcome} for "${key}", but has written "${stray}"`;
    }
    return undefined;
  }

  async #round(kv: KvClient, connected: Connected, faults: CommitFaults, random: Random): Promise<void> {
    const prefix = `invoices ${++this.#series}~`;
    const keys = NUMBERS.map((number) => `${prefix}${number}`);
    // A new leader reads the keys that a transaction overwrites, which settles their doubts.
    if (this.#series > 1 && chance(random, 0.7)) await sleep(10_000);
    // A refused write leaves its key in the leader's cache, as any key in use is.
    if (chance(random, 0.5))
      await Promise.allSettled(keys.map((key) => kv.put(key, "never", { ifValue: "never written" })));
    let resume = (): void => {};
    const resumed = new Promise<void>((resolve) => (resume = resolve));
    const calls = Array.from({ length: between(random, 1, 2) }, () => {
      const call = this.#begin(TRANSACTION, keys, undefined);
      return this.#record(call, takeFreeNumber(kv, call, chance(random, 0.8) ? prefix : undefined, resumed));
    });
    await sleep(between(random, 0, 300));
    const doubt = faults.strandWrites(prefix);
    for (let left = between(random, 1, 2); left > 0; left--) {
      const call = this.#begin("put", keys, chance(random, 0.8) ? keys[0] : pick(random, keys));
      const created = chance(random, 0.15) ? create(kv, call, random) : createSlowly(connected, call, random);
      calls.push(this.#record(call, created));
    }
    await doubt;
    const crash = faults.crashAfterCommit((value) => value.startsWith(TRANSACTION));
    resume();
    await Promise.all(calls);
    await crash.end();
  }

  #begin(what: string, keys: readonly string[], key: string | undefined): Call {
    const call: Call = { name: `${what} ${this.#calls.length}`, keys, key, outcome: "unknown" };
    this.#calls.push(call);
    return call;
  }

  async #record(call: Call, outcome: Promise<Outcome>): Promise<void> {
    call.outcome = await outcome;
    this.#world.trace(`${call.name} of "${call.key}": ${call.outcome}`);
  }
}

/** @param prefix Undefined: it reads each key, and scans nothing. */
function takeFreeNumber(
  kv: KvClient,
  call: Call,
  prefix: string | undefined,
  resumed: Promise<void>,
): Promise<Outcome> {
  const work = async (tx: Transaction): Promise<void> => {
    const taken = new Set<string>();
    if (prefix !== undefined) for await (const key of tx.scan({ prefix })) taken.add(key);
    else for (const key of call.keys) if (await tx.get(key)) taken.add(key);
    await resumed;
    call.key = call.keys.find((key) => !taken.has(key));
    if (call.key !== undefined) tx.put(call.key, call.name);
  };
  return outcomeOf(kv.transaction(work));
}

function create(kv: KvClient, { key = "", name }: Call, random: Random): Promise<Outcome> {
  const options = { ifAbsent: true };
  return outcomeOf(chance(random, 0.5) ? kv.put(key, name, options) : kv.atomic().put(key, name, options).commit());
}

/** As a client does that is cut off between its attempts, or whose event loop is blocked. */
async function createSlowly(connected: Connected, { key, name }: Call, random: Random): Promise<Outcome> {
  const ask = (message: Message): Promise<Message> => new Promise((resolve) => connected.ask(message, resolve));
  const { latest } = await ask({ op: "ping", timeoutMs: 100 });
  if (typeof latest !== "string") return "failed";
  const operation = `${name.replace(" ", "")}${pick(random, ["#", "!"])}1`;
  const put = { op: "put", key, value: name, ifAbsent: true, operation };
  const first = await ask({ ...put, timeoutMs: pick(random, [30, 60, 100, 400]) });
  if (first["status"] === "ok") return "ok";
  if (first["outcome"] === "failed") return "failed";
  for (let attempts = 1; attempts < ATTEMPTS_MAX; attempts++) {
    await sleep(between(random, 300, 4_000));
    const retry = { ...put, firstEpoch: Number.parseInt(latest), firstAfter: latest, timeoutMs: 2_000 };
    const { status, code } = await ask(retry);
    if (status === "ok") return "ok";
    if (code === "CONDITION_FAILED") return "failed";
  }
  return "unknown";
}

async function outcomeOf(call: Promise<unknown>): Promise<Outcome> {
  try {
    await call;
    return "ok";
  } catch (error) {
    if (!(error instanceof KvError) || error.code === "BAD_REQUEST") throw error;
    return error.outcome;
  }
}
