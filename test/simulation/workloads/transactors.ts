// The transactional workload (T1 to T14, T18). It runs beside the other clients, and has keys of
// its own. There are four kinds of keys:
//
//   left, right    get the same value, or are deleted together. In some runs, a few values are large
//   debit, credit  counters: one goes up and the other down, together, often with a bound
//   seat 1, …      are never deleted: one is taken if another one is free
//   spare 1, …     are never written: some transactions check all of them
import type { SnapshotMessage } from "../../../shared/client/requests/retries/retry.ts";
import type { KvError } from "../../../shared/errors.ts";
import { ATOMIC_BATCH_KEYS, JOURNAL_BYTES_MAX, VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import type { AtomicChange, AtomicCheck } from "../../../shared/protocol/atomic.ts";
import type { ChangedKey } from "../../../shared/protocol/client-messages.ts";
import type { WireValue } from "../../../shared/model/record.ts";
import { textOf } from "../../../shared/model/value.ts";
import { Client, type ClientMessage as Sent, type Recorded } from "./client.ts";
import { labelOf } from "./large-clients.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import type { Reading } from "./quorum-readers.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import { checkBounds, type Count } from "../checkers/bounds.ts";
import { type AtomicRecord, checkAtomic, type Seen } from "../checkers/serializability.ts";
import { RpcConnection, type World } from "../world/world.ts";

export interface TransactorPlan {
  readonly clients: number;
  /** Operations of each client. */
  readonly operations: number;
  readonly pauseMsMax: number;
  readonly timeoutsMs: readonly number[];
  /** How long a client retries. */
  readonly retryMsMax: number;
  /** Of all keys. With a partition key, they are in one slot. */
  readonly prefix?: string;
}

const PAIR = ["left", "right"] as const;
const COUNTERS = ["debit", "credit"] as const;
const SEATS = Array.from({ length: 5 }, (_, index) => `seat ${index + 1}`);
/** With them, a transaction checks more keys than it could change, in most slots. */
const SPARES = Array.from({ length: ATOMIC_BATCH_KEYS }, (_, index) => `spare ${index + 1}`);
const TTLS_MS = [100, 500];
/** What fills a large value, and its size. Two of each fill a journal, or nearly do. */
const PADDINGS = [
  ["x", JOURNAL_BYTES_MAX / 2 - 512],
  ["x", JOURNAL_BYTES_MAX / 2 + 1],
  ['"', JOURNAL_BYTES_MAX / 2 + 1],
  ["\u0001", JOURNAL_BYTES_MAX / 2 + 1],
  ["x", VALUE_BYTES_MAX_DEFAULT],
  ["x", VALUE_BYTES_MAX_DEFAULT],
] as const;
const READ_MS_MAX = 20_000;
/** Client numbers start here, apart from all others. Even ones use compact messages. */
const CLIENT_FIRST = 1_000;

export class Transactors {
  readonly keys: readonly string[];
  /** Called with each key of a transaction, when its client learns that it is committed. */
  onCommitted: (key: string) => void = () => undefined;
  readonly #pair: readonly string[];
  readonly #counters: readonly string[];
  readonly #seats: readonly string[];
  readonly #spareChecks: readonly AtomicCheck[];
  readonly #world: World;
  readonly #plan: TransactorPlan;
  readonly #records: AtomicRecord[] = [];
  /** The latest version that was seen of each key. Null: absent. */
  readonly #known = new Map<string, string | null>();
  /** What watchers knew, by its text. */
  readonly #marks = new Map<string, AtomicRecord>();
  /** Reads from the nodes. They may see a write before the leader knows that a quorum has it. */
  readonly #directReads = new Set<AtomicRecord>();
  /** The transactions on the counters. */
  readonly #counts = new Map<AtomicRecord, Count>();
  /** A lower bound for `debit`. */
  #counted = 0;
  /** Large values cost real time, so most runs have none. */
  #largeLeft: number;
  #running = 0;
  #values = 0;

  constructor(world: World, plan: TransactorPlan) {
    this.#world = world;
    this.#plan = plan;
    this.#largeLeft = pick(world.stream("sizes"), [0, 0, 0, 2, 4]);
    const prefixed = (names: readonly string[]): string[] => names.map((name) => `${plan.prefix ?? ""}${name}`);
    this.#pair = prefixed(PAIR);
    this.#counters = prefixed(COUNTERS);
    this.#seats = prefixed(SEATS);
    this.#spareChecks = prefixed(SPARES).map((key) => ({ key, version: null }));
    this.keys = [...this.#pair, ...this.#counters, ...this.#seats];
  }

  get done(): boolean {
    return this.#running === 0;
  }

  start(): void {
    const { clients, operations, pauseMsMax, retryMsMax } = this.#plan;
    for (let index = 0; index < clients; index++) {
      this.#running++;
      new Client<Sent>(this.#world, CLIENT_FIRST + 2 * index, operations, {
        draw: (random) => ({ message: this.#draw(random), pauseMs: random() * pauseMsMax }),
        drawBurst: () => undefined,
        inOrder: () => undefined,
        record: (client, message) => this.#record(`client ${client}`, message),
        ended: () => void this.#running--,
        retryMsMax,
        anyCoordinator: false,
      }).next();
    }
  }

  #draw(random: Random): Sent {
    const timeoutMs = pick(random, this.#plan.timeoutsMs) ?? 1_000;
    const dice = random();
    if (dice < 0.1) return { op: "snapshot", checks: this.#drawChecks(), timeoutMs };
    if (dice < 0.35) return { op: "get", key: pick(random, this.keys) ?? "", timeoutMs };
    const value = `v${++this.#values}`;
    if (dice < 0.45) {
      const key = pick(random, [...this.#pair, ...this.#seats]) ?? "";
      const deletes = dice < 0.4 && !this.#seats.includes(key);
      return deletes ? { op: "delete", key, timeoutMs } : { op: "put", key, value, timeoutMs };
    }
    const shuffled = <T>(items: readonly T[]): readonly T[] => (chance(random, 0.5) ? items : items.toReversed());
    if (dice < 0.6) return { op: "atomic", changes: shuffled(this.#drawCount()), timeoutMs };
    if (dice < 0.8)
      return { op: "atomic", ...this.#drawPair(random, shuffled(this.#pair), this.#padded(value)), timeoutMs };
    const free = between(random, 0, this.#seats.length - 1);
    const taken = this.#seats[(free + between(random, 1, this.#seats.length - 1)) % this.#seats.length] ?? "";
    const check = { key: dice < 0.85 ? (pick(random, this.#pair) ?? "") : (this.#seats[free] ?? ""), version: null };
    const checks = dice < 0.97 ? [check] : [...this.#spareChecks, check];
    return { op: "atomic", checks, changes: [{ op: "put", key: taken, value }], timeoutMs };
  }

  /** Keys that change together, often with others, and what was last seen of each. */
  #drawChecks(): readonly AtomicCheck[] {
    const random = this.#world.stream("snapshots");
    const keys = pick(random, [this.#pair, this.#counters, this.keys, this.keys.toReversed()]);
    return keys.map((key) => ({ key, version: this.#known.get(key) ?? null }));
  }

  #padded(label: string): string {
    const random = this.#world.stream("sizes");
    if (this.#largeLeft === 0 || !chance(random, 0.3)) return label;
    this.#largeLeft--;
    const [padding, bytes] = pick(random, PADDINGS);
    return `${label}\n`.padEnd(bytes, padding);
  }

  /** A bound is close to the count, so many transactions take the last unit or just miss it. */
  #drawCount(): readonly AtomicChange[] {
    const random = this.#world.stream("bounds");
    const limit = this.#counted + between(random, 0, 3);
    const [debit = "", credit = ""] = this.#counters;
    const bound = pick(random, ["min", "max", "none"]);
    return [
      { op: "increment", key: debit, ...(bound === "max" && { max: String(limit) }) },
      { op: "increment", key: credit, by: "-1", ...(bound === "min" && { min: String(-limit) }) },
    ];
  }

  #drawPair(
    random: Random,
    pair: readonly string[],
    value: string,
  ): { readonly checks?: readonly AtomicCheck[]; readonly changes: readonly AtomicChange[] } {
    const ttlMs = pick(random, TTLS_MS) ?? 100;
    const expires = chance(random, 0.2);
    const deletes = chance(random, 0.15);
    const changes = pair.map((key): AtomicChange =>
      deletes ? { op: "delete", key } : { op: "put", key, value, ...(expires && { ttlMs }) },
    );
    const [key = ""] = pair;
    const version = this.#known.get(key);
    return { changes, ...(version !== undefined && chance(random, 0.5) && { checks: [{ key, version }] }) };
  }

  #record(client: string, message: Sent): Recorded {
    const changes = message.op === "atomic" ? (message.changes ?? []) : [];
    const writes = new Map<string, string | null>();
    for (const change of changes) writes.set(change.key, change.op === "put" ? labelIn(change.value) : null);
    if (message.op === "put" || message.op === "delete")
      writes.set(message.key, message.op === "put" ? labelIn(message.value) : null);
    const number = this.#records.length + 1;
    const name = `${number}: ${client} ${describe(message)}`;
    const { now } = this.#world.timers;
    const record: AtomicRecord = {
      name,
      invoked: now,
      completed: null,
      outcome: "unknown",
      version: undefined,
      writes,
      reads: [],
      absent: [],
    };
    this.#records.push(record);
    if (changes[0]?.op === "increment") this.#counts.set(record, { record, limit: Math.min(...changes.map(limitOf)) });
    return {
      ok: (answer) => this.#ok(record, message, answer),
      failed: (error) => this.#failed(record, message, error),
    };
  }

  #ok(record: AtomicRecord, message: Sent, answer: Message): void {
    this.#end(record, "ok");
    if (message.op === "snapshot") return this.#snapshotRead(record, message, answer["changed"] as ChangedKey[]);
    const version = String(answer["version"]);
    this.#world.trace(`${record.name}: ${version} ${message.op === "get" ? labelOf(String(answer["value"])) : ""}`);
    if (message.op === "get") {
      const value = answer["value"] === null ? null : labelIn(answer["value"] as string);
      record.reads = this.#mayBePurged(message.key, version) ? [] : [{ key: message.key, version, value }];
      this.#known.set(message.key, value === null ? null : version);
      if (value === null) record.absent = [message.key];
      return;
    }
    if (answer["version"] !== undefined) record.version = version;
    if (this.#counts.has(record)) this.#counted++;
    const checks = message.op === "atomic" ? (message.checks ?? []) : [];
    record.absent = checks.flatMap(({ key, version: wanted }) => (wanted === null ? [key] : []));
    if (message.op === "atomic") record.reads = (message.checks ?? []).flatMap((check) => this.#seenBy(check));
    for (const [key, value] of record.writes) this.#known.set(key, value === null ? null : version);
    if (message.op === "atomic") for (const key of record.writes.keys()) this.onCommitted(key);
  }

  #snapshotRead(record: AtomicRecord, { checks }: SnapshotMessage, changed: readonly ChangedKey[]): void {
    for (const [index, check] of checks.entries()) {
      const { key } = check;
      const change = changed.find((one) => one.index === index);
      if (change && change.found === undefined) continue;
      const version = change ? (change.found?.version ?? null) : check.version;
      const seen = change?.found && { key, version: change.found.version, value: labelIn(change.found.value) };
      record.reads = [...record.reads, ...(seen ? [seen] : this.#seenBy({ key, version }))];
      if (version === null) record.absent = [...record.absent, key];
      this.#known.set(key, version);
    }
    this.#world.trace(`${record.name}: ${record.reads.map(({ key, version }) => `${key}=${version}`).join(", ")}`);
  }

  /** Whether the key's tombstone may have been purged, so that its version says nothing. */
  #mayBePurged(key: string, version: string): boolean {
    return version === "0.0" && !this.#seats.includes(key);
  }

  /** Seats are never deleted, so a free one has never been written. */
  #seenBy({ key, version }: AtomicCheck): readonly Seen[] {
    if (version !== null) return [{ key, version, value: "?" }];
    return this.#seats.includes(key) ? [{ key, version: "0.0", value: null }] : [];
  }

  #end(record: AtomicRecord, outcome: AtomicRecord["outcome"]): void {
    record.outcome = outcome;
    record.completed = this.#world.timers.now;
  }

  #failed(record: AtomicRecord, message: Sent, error: KvError): void {
    this.#world.trace(`${record.name}: ${error.code}`);
    const count = this.#counts.get(record);
    if (count && error.code === "OUT_OF_BOUNDS") {
      this.#end(record, "refused");
      count.found = Math.abs(Number(error.details["value"]));
      this.#counted = Math.max(this.#counted, count.found);
    } else if (error.code === "CONDITION_FAILED") {
      this.#end(record, "refused");
      const { key, version } = error.details;
      if (typeof version === "string") record.reads = [{ key: String(key), version, value: "?" }];
    } else if (error.code === "NOT_FOUND" && message.op === "delete") this.#end(record, "ok");
    else if (message.op === "get" || message.op === "snapshot" || error.outcome === "failed")
      this.#end(record, "failed");
  }

  /** Records a read that bypasses the leader. */
  beginReading(key: string, reader: number): (found: Reading) => void {
    const recorded = this.#record(`quorum reader ${reader}`, { op: "get", key });
    this.#directReads.add(this.#records.at(-1) as AtomicRecord);
    return (found) => recorded.ok({ status: "ok", ...found });
  }

  /** Records a watcher's state at a cursor, which must be a consistent snapshot (W6). */
  readonly marked = (watcher: string, state: readonly Seen[]): void => {
    const hasPurged = this.#world.lineage?.candidates.some(({ purged }) => purged !== undefined) === true;
    const reads = state
      .filter(({ key, version }) => this.keys.includes(key) && !(hasPurged && this.#mayBePurged(key, version)))
      .map((seen) => ({ ...seen, value: seen.value && labelOf(seen.value) }));
    const text = `${watcher} ${JSON.stringify(reads)}`;
    if (this.#marks.has(text)) return;
    this.#marks.set(text, {
      name: `W6: ${watcher} at cursor ${this.#marks.size}`,
      invoked: -Infinity,
      completed: this.#world.timers.now,
      outcome: "ok",
      version: undefined,
      writes: new Map(),
      reads,
      absent: [],
    });
  };

  /** Reads everything once more. Compact answers have the version of a tombstone, too. */
  readAll(): void {
    const { timers, network } = this.#world;
    const reader = new Process("last reader", timers);
    reader.start();
    const until = timers.now + READ_MS_MAX;
    for (const key of this.keys) {
      const message = { op: "get", key, timeoutMs: 2_000 } as const;
      const recorded = this.#record("last reader", message);
      let answer: Message | undefined;
      while (answer?.["status"] !== "ok") {
        if (timers.now > until)
          throw new Error(`get ${key} still failed long after the last fault: ${JSON.stringify(answer)}`);
        answer = undefined as Message | undefined;
        const rpc = new RpcConnection(network, reader, this.#world.leader?.process.name ?? "");
        rpc.ask({ op: "hello", versions: [2, 2], compact: true }, () => undefined);
        rpc.ask(message, (found) => (answer = found), true);
        this.#world.runUntil(() => answer !== undefined);
        rpc.close();
        if (answer?.["status"] !== "ok") this.#world.runFor(100);
      }
      recorded.ok(answer);
    }
  }

  violation(): string | undefined {
    const [debit, credit] = this.#counters.map((counter) => this.#countAtTheEnd(counter));
    if (Number(debit ?? 0) !== -Number(credit ?? 0)) return `debit is ${debit}, and credit is ${credit}`;
    const counts = [...this.#counts.keys()];
    const sure = counts.filter(({ outcome }) => outcome === "ok").length;
    const possible = sure + counts.filter(({ outcome }) => outcome === "unknown").length;
    const counted = Number(debit ?? 0);
    if (counted < sure || counted > possible) return `debit is ${counted} after ${sure} to ${possible} transactions`;
    const outOfBounds = checkBounds([...this.#counts.values()]);
    if (outOfBounds !== undefined) return outOfBounds;
    const viaLeader = this.#records.filter((record) => !this.#directReads.has(record));
    return checkAtomic(this.#records) ?? checkAtomic([...viaLeader, ...this.#marks.values()]);
  }

  #countAtTheEnd(counter: string): string | null | undefined {
    return this.#records.flatMap(({ reads }) => reads).findLast(({ key }) => key === counter)?.value;
  }
}

function labelIn(value: WireValue): string {
  return labelOf(textOf(value) ?? "");
}

/** How far from 0 the change may take its counter. */
function limitOf(change: AtomicChange): number {
  return change.op === "increment" ? Math.abs(Number(change.min ?? change.max ?? Infinity)) : Infinity;
}

function limitText(change: AtomicChange): string {
  return limitOf(change) === Infinity ? "" : ` up to ${limitOf(change)}`;
}

function describe(message: Sent): string {
  if (message.op === "snapshot") return `snapshot of ${message.checks.map(({ key }) => key).join(", ")}`;
  if (message.op !== "atomic")
    return `${message.op} ${"key" in message ? message.key : ""}${"value" in message ? `=${labelIn(message.value)}` : ""}`;
  const checks = (message.checks ?? []).map(({ key, version }) => `check ${key}=${version}`);
  if (checks.length > SPARES.length) checks.splice(0, SPARES.length, "check all spares");
  const changes = (message.changes ?? []).map((change) =>
    change.op === "put" ? `${change.key}=${labelIn(change.value)}` : `${change.op} ${change.key}${limitText(change)}`,
  );
  return `[${[...checks, ...changes].join(", ")}]`;
}
