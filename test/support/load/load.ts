// Clients that use a cluster of real processes through the client library, and check it at the end.
//
// - Half of the operations write a new key, which is never written again. At the end every
//   acknowledged one must have its value.
// - The other half read, write and delete a few keys that all clients share. Their history must be
//   linearizable. Each shared key is replaced after some operations, which keeps the checker fast.
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type ConnectOptions, KvError, type KvClient } from "../../../shared/client/client.ts";
import {
  type Answer,
  HistoryRecorder,
  type Operation,
  type OperationHandle,
} from "../../simulation/checkers/history.ts";
import { checkHistory } from "../../simulation/checkers/linearizability.ts";
import { PATIENT, PATIENT_CONNECT } from "../patient.ts";
import { seededRandom } from "../random.ts";

export interface LoadOptions {
  /** Addresses of coordinators or nodes. */
  readonly addresses: readonly string[];
  /** Connected clients. Default 2. */
  readonly clients?: number;
  /** Operations that each client runs in parallel. Default 12. */
  readonly callers?: number;
  /** Pause between two operations of a caller. Default 30. */
  readonly thinkMs?: number;
  /** Default 2,000. */
  readonly timeoutMs?: number;
  /** Keys that all clients share. Default 16. */
  readonly keys?: number;
  /** Decides what is asked. The timing is different in every run. */
  readonly seed: number;
  /** Of the client library to use. Default: ours. */
  readonly connect?: (addresses: readonly string[], options: ConnectOptions) => Promise<KvClient>;
}

export interface LoadReport {
  readonly operations: number;
  readonly acknowledged: number;
  /** Operations with an unknown outcome (C8). */
  readonly unknown: number;
  /**
   * Operations without effect. Refused conditions are not counted here, because they are answers.
   */
  readonly failed: number;
  /** Longest time without any acknowledgement. */
  readonly longestGapMs: number;
  /** Duration of the slowest acknowledged operation. */
  readonly slowestMs: number;
  /** How often each error code occurred, and its first message. */
  readonly errors: ReadonlyMap<string, { count: number; readonly first: string }>;
}

export interface Verdict {
  /** Acknowledged writes that are missing. */
  readonly lost: readonly string[];
  /** Writes that failed, and are there nevertheless. */
  readonly risen: readonly string[];
  /** Explains a history that is not linearizable. Undefined: all are. */
  readonly violation: string | undefined;
  readonly keys: number;
  readonly history: readonly Operation[];
}

const OPERATIONS_PER_KEY = 60;
const READ_BACK_AT_A_TIME = 256;
/** Enough for two minutes. */
const OPERATIONS_MAX = 2_000_000;

interface SharedKey {
  readonly name: string;
  uses: number;
  /** The latest version that an answer has shown. */
  version: string | undefined;
}

/** All keys begin with it. */
export const LOAD_PREFIX = "load";

/** Counts the loads of this process, so that no two use the same keys. */
let loads = 0;

/** Monotonic nanoseconds since the process began. */
const nowNs = (): number => Math.round(performance.now() * 1e6);

export class Load {
  readonly recorder = new HistoryRecorder({ now: nowNs, operationsMax: OPERATIONS_MAX });
  readonly #options: LoadOptions;
  readonly #clients: KvClient[] = [];
  readonly #random: () => number;
  readonly #sharedKeys: SharedKey[] = [];
  readonly #writtenOnce = new Map<string, { readonly value: string; outcome: "ok" | "failed" | "unknown" }>();
  readonly #errors = new Map<string, { count: number; readonly first: string }>();
  readonly #callers: Promise<void>[] = [];
  readonly #name = `${LOAD_PREFIX}${++loads}`;
  #counter = 0;
  #operations = 0;
  #acknowledged = 0;
  #unknown = 0;
  #failed = 0;
  #acknowledgedAt = performance.now();
  #longestGapMs = 0;
  #latestGapMs = 0;
  #slowestMs = 0;
  #running = true;
  #watchers: { readonly count: number; readonly done: () => void }[] = [];

  private constructor(options: LoadOptions) {
    this.#options = options;
    this.#random = seededRandom(options.seed);
    for (let index = 0; index < (options.keys ?? 16); index++) this.#sharedKeys.push(this.#freshKey());
  }

  static async start(options: LoadOptions): Promise<Load> {
    const load = new Load(options);
    const { addresses, clients = 2, callers = 12, timeoutMs = 2_000, connect: open = connect } = options;
    try {
      for (let client = 0; client < clients; client++)
        load.#clients.push(await open(addresses, { timeoutMs, ...PATIENT_CONNECT }));
    } catch (error) {
      await load.close();
      throw error;
    }
    load.#acknowledgedAt = performance.now();
    load.#clients.forEach((client, index) => {
      for (let caller = 0; caller < callers; caller++)
        load.#callers.push(load.#runCaller(client, index * callers + caller));
    });
    return load;
  }

  get acknowledged(): number {
    return this.#acknowledged;
  }

  /** Waits until this many more operations were acknowledged. */
  async progress(count: number): Promise<void> {
    await new Promise<void>((done) => this.#watchers.push({ count: this.#acknowledged + count, done }));
  }

  /** The longest time without an acknowledgement since the last call. */
  gapMs(): number {
    this.#gap();
    const gapMs = this.#latestGapMs;
    this.#latestGapMs = 0;
    return Math.round(gapMs);
  }

  /** Stops the load, and waits for the operations in flight. */
  async stop(): Promise<LoadReport> {
    this.#running = false;
    await Promise.all(this.#callers);
    this.#gap();
    return {
      operations: this.#operations,
      acknowledged: this.#acknowledged,
      unknown: this.#unknown,
      failed: this.#failed,
      longestGapMs: Math.round(this.#longestGapMs),
      slowestMs: Math.round(this.#slowestMs),
      errors: this.#errors,
    };
  }

  /** Reads all keys, checks them, and closes the clients. Call `stop` first. */
  async verdict(): Promise<Verdict> {
    const names = [...new Set(this.recorder.operations().map(({ key }) => key))];
    const client = this.#clients[0] as KvClient;
    const found = new Map<string, string | null>();
    for (let from = 0; from < names.length; from += READ_BACK_AT_A_TIME) {
      const page = names.slice(from, from + READ_BACK_AT_A_TIME);
      await Promise.all(page.map(async (key) => found.set(key, await this.#readBack(client, key))));
    }
    await this.close();
    const history = this.recorder.operations();
    const checked = checkHistory(history);
    const judged = [...this.#writtenOnce].map(([key, entry]) => ({ key, ...entry, read: found.get(key) }));
    return {
      lost: judged.filter(({ outcome, value, read }) => outcome === "ok" && read !== value).map(({ key }) => key),
      risen: judged.filter(({ outcome, read }) => outcome === "failed" && read !== null).map(({ key }) => key),
      violation: checked.ok ? undefined : checked.undecided ? `key ${checked.key}: undecided` : checked.explanation,
      keys: names.length,
      history,
    };
  }

  async close(): Promise<void> {
    this.#running = false;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  async #readBack(client: KvClient, key: string): Promise<string | null> {
    const handle = this.recorder.invoke({ client: this.#callers.length, op: "get", key });
    const entry = await client.get(key, PATIENT);
    handle.ok({ result: entry === null ? { value: null } : { value: entry.text(), version: entry.version } });
    return entry === null ? null : entry.text();
  }

  /** Runs one operation after the other. */
  async #runCaller(client: KvClient, caller: number): Promise<void> {
    const { thinkMs = 30 } = this.#options;
    while (this.#running) {
      this.#operations++;
      if (this.#random() < 0.5) await this.#writeNewKey(client, caller);
      else await this.#useSharedKey(client, caller);
      if (thinkMs > 0) await sleep(thinkMs);
    }
  }

  /** Writes a new key. */
  async #writeNewKey(client: KvClient, caller: number): Promise<void> {
    const key = `${this.#name}:once:${++this.#counter}`;
    const value = `entry ${this.#counter} of ${caller}`;
    const entry: { value: string; outcome: "ok" | "failed" | "unknown" } = { value, outcome: "unknown" };
    this.#writtenOnce.set(key, entry);
    const handle = this.recorder.invoke({ client: caller, op: "put", key, value });
    entry.outcome = await this.#settle(handle, async () => {
      const { version } = await client.put(key, value);
      return { result: { value, version } };
    });
  }

  /** Runs a random operation on a shared key. */
  async #useSharedKey(client: KvClient, caller: number): Promise<void> {
    const shared = this.#pick();
    const { name: key, version } = shared;
    const dice = this.#random();
    const value = `value ${++this.#counter}`;
    const write = (op: "put" | "create" | "cas"): Promise<unknown> => {
      const expected = op === "cas" && version !== undefined ? { expected: version } : {};
      const handle = this.recorder.invoke({ client: caller, op, key, value, ...expected });
      return this.#settle(handle, async () => {
        const condition =
          op === "create" ? { ifAbsent: true } : expected.expected ? { ifVersion: expected.expected } : {};
        const written = await client.put(key, value, condition);
        shared.version = written.version;
        return { result: { value, version: written.version } };
      });
    };
    if (dice < 0.4)
      await this.#settle(this.recorder.invoke({ client: caller, op: "get", key }), () => read(client, shared));
    else if (dice < 0.65) await write("put");
    else if (dice < 0.75) await write("create");
    else if (dice < 0.88 && version !== undefined) await write("cas");
    else {
      const handle = this.recorder.invoke({ client: caller, op: "delete", key });
      await this.#settle(handle, async () => {
        const { found } = await client.delete(key);
        return found === undefined ? {} : { found };
      });
    }
  }

  /** Runs an operation and records its outcome. */
  async #settle(handle: OperationHandle, carryOut: () => Promise<Answer>): Promise<"ok" | "failed" | "unknown"> {
    const begunAt = performance.now();
    try {
      handle.ok(await carryOut());
      this.#recordAcknowledged(begunAt);
      return "ok";
    } catch (error) {
      if (!isKvError(error)) throw error;
      if (error.code === "CONDITION_FAILED") {
        handle.failed({ conditionMet: false });
        this.#recordAcknowledged(begunAt);
        return "failed";
      }
      this.#count(error);
      if (error.outcome === "unknown") {
        handle.unknown();
        this.#unknown++;
        return "unknown";
      }
      handle.failed();
      this.#failed++;
      return "failed";
    }
  }

  #count({ code, message }: KvError): void {
    const seen = this.#errors.get(code);
    if (seen === undefined) this.#errors.set(code, { count: 1, first: message });
    else seen.count++;
  }

  #recordAcknowledged(begunAt: number): void {
    this.#acknowledged++;
    this.#gap();
    this.#acknowledgedAt = performance.now();
    this.#slowestMs = Math.max(this.#slowestMs, this.#acknowledgedAt - begunAt);
    const due = this.#watchers.filter(({ count }) => this.#acknowledged >= count);
    if (due.length === 0) return;
    this.#watchers = this.#watchers.filter((watcher) => !due.includes(watcher));
    for (const { done } of due) done();
  }

  #gap(): void {
    const gapMs = performance.now() - this.#acknowledgedAt;
    this.#longestGapMs = Math.max(this.#longestGapMs, gapMs);
    this.#latestGapMs = Math.max(this.#latestGapMs, gapMs);
  }

  #pick(): SharedKey {
    const index = Math.floor(this.#random() * this.#sharedKeys.length);
    const shared = this.#sharedKeys[index] as SharedKey;
    if (++shared.uses >= OPERATIONS_PER_KEY) this.#sharedKeys[index] = this.#freshKey();
    return shared;
  }

  #freshKey(): SharedKey {
    return { name: `${this.#name}:shared:${++this.#counter}`, uses: 0, version: undefined };
  }
}

/** Each build has its own class. */
function isKvError(error: unknown): error is KvError {
  return error instanceof Error && error.name === KvError.name;
}

async function read(client: KvClient, shared: SharedKey): Promise<Answer> {
  const entry = await client.get(shared.name);
  shared.version = entry?.version;
  return { result: entry === null ? { value: null } : { value: entry.text(), version: entry.version } };
}
