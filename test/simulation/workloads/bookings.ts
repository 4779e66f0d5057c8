// Clients scan ranges in transactions, and insert and delete keys there (R1 to R8). Others write
// those keys without a check, and read what the transactions wrote. Each run of a function is one
// operation with keys of its own, so a conflict that was reported for a commit is found, too.
import type { Atomic, Committed, Entry, KvClient } from "../../../shared/client/client.ts";
import { Transaction } from "../../../shared/client/transactions/transaction.ts";
import { KvError } from "../../../shared/errors.ts";
import { nextKey } from "../../../shared/model/record.ts";
import type { Listed } from "../checkers/phantoms.ts";
import { type AtomicRecord, checkAtomic } from "../checkers/serializability.ts";
import { checkedTransaction } from "../checkers/unsent-commits.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import type { Application, ApplicationContext } from "./application.ts";

const ROOMS = ["attic~", "cellar~"] as const;
/** Keys outside the ranges. */
const NOTES = ["note 1", "note 2"] as const;

interface Run extends AtomicRecord {
  readonly writes: Map<string, string | null>;
  readonly listed: Listed[];
}

export class Bookings implements Application {
  readonly keys = NOTES;
  readonly violation = undefined;
  readonly #world: World;
  readonly #runs: Run[] = [];
  /** Keys that a scan has shown. */
  readonly #seen: string[] = [];

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, _number: number, random: Random): () => Promise<void> {
    return async () => {
      if (chance(random, 0.4)) return await this.#writeAndRead(kv, random);
      await Promise.all(Array.from({ length: between(random, 1, 2) }, () => this.#transact(kv, random)));
    };
  }

  judge(valueOf: (key: string) => unknown): string | undefined {
    const written = new Set(this.#runs.flatMap(({ writes }) => [...writes.keys()]));
    const audit = this.#begin("the last read");
    for (const room of ROOMS) {
      const keys = [...written].filter((key) => key.startsWith(room) && valueOf(key) !== null);
      audit.listed.push({ range: { key: room, from: "" }, keys });
    }
    this.#end(audit, "ok");
    return checkAtomic(this.#runs);
  }

  async #transact(kv: KvClient, random: Random): Promise<void> {
    let run: Run | undefined;
    const work = async (tx: Transaction): Promise<Partial<Committed> | undefined> => {
      if (run) this.#end(run, "failed");
      run = this.#begin("transaction");
      for (let scans = between(random, 1, 2); scans > 0; scans--) await this.#scan(tx, run, random);
      if (chance(random, 0.3)) noteRead(run, await tx.get(pick(random, NOTES)));
      if (chance(random, 0.25)) return undefined;
      drawChanges(run, random);
      for (const [key, value] of run.writes)
        if (value === null) tx.delete(key);
        else tx.put(key, value);
      if (chance(random, 0.2)) tx.add(kv.stream("log"), run.name);
      return futureCommitOf(tx);
    };
    await this.#record(() => run as Run, checkedTransaction(kv, work));
  }

  async #scan(tx: Transaction, run: Run, random: Random): Promise<void> {
    const prefix = pick(random, ROOMS);
    const [from, to] = pick<[string, string?]>(random, [[""], [""], ["", "5"], ["5"], ["3", "7"]]);
    const limit = pick(random, [undefined, undefined, 1, 3]);
    const reverse = chance(random, 0.5);
    const options = { prefix, from, to, limit, reverse, pageKeys: pick(random, [undefined, undefined, 2]) };
    const keys: string[] = [];
    if (chance(random, 0.7)) for await (const key of tx.scan(options)) keys.push(key);
    else
      for await (const entry of tx.scan({ ...options, values: true })) {
        noteRead(run, entry);
        keys.push(entry.key);
      }
    const last = keys.length === limit ? keys.at(-1)?.slice(prefix.length) : undefined;
    const read = last !== undefined && (reverse ? { from: last } : { to: nextKey(last) });
    run.listed.push({ range: { key: prefix, from, to, ...read }, keys });
    this.#seen.push(...keys);
  }

  /** The get has to see every transaction that has missed the write. */
  async #writeAndRead(kv: KvClient, random: Random): Promise<void> {
    const write = this.#begin("write");
    await this.#record(() => write, this.#write(kv, write, random));
    const read = this.#begin("get");
    await this.#record(
      () => read,
      kv.get(pick(random, NOTES)).then((entry) => noteRead(read, entry)),
    );
  }

  #write(kv: KvClient, run: Run, random: Random): Promise<Partial<Committed>> {
    const deleted = chance(random, 0.3) ? pick(random, this.#seen.slice(-5)) : undefined;
    if (deleted !== undefined) {
      run.writes.set(deleted, null);
      return kv.delete(deleted, { found: false });
    }
    const key = newKey(run, random);
    const ttlMs = chance(random, 0.2) ? between(random, 1, 300) : undefined;
    run.writes.set(key, run.name);
    if (ttlMs !== undefined) this.#begin("expiry").writes.set(key, null);
    return chance(random, 0.5) ? kv.put(key, run.name, { ttlMs }) : kv.atomic().put(key, run.name, { ttlMs }).commit();
  }

  #begin(what: string): Run {
    const run: Run = {
      name: `${what} ${this.#runs.length}`,
      invoked: this.#world.timers.now,
      completed: null,
      outcome: "unknown",
      version: undefined,
      writes: new Map(),
      reads: [],
      absent: [],
      listed: [],
    };
    this.#runs.push(run);
    return run;
  }

  async #record(lastRun: () => Run, call: Promise<Partial<Committed> | void>): Promise<void> {
    try {
      const committed = await call;
      lastRun().version = committed?.version;
      this.#end(lastRun(), "ok");
    } catch (error) {
      if (!(error instanceof KvError) || error.code === "BAD_REQUEST") throw error;
      this.#end(lastRun(), error.outcome);
    }
  }

  #end(run: Run, outcome: Run["outcome"]): void {
    run.outcome = outcome;
    if (outcome !== "unknown") run.completed = this.#world.timers.now;
    this.#world.trace(`${run.name} ${outcome}: ${JSON.stringify([run.listed, run.reads, [...run.writes]])}`);
  }
}

/** An object that gets the version of the commit, which the checker needs and no call returns. */
function futureCommitOf(tx: Transaction): Partial<Committed> {
  const committed = {};
  const atomic = Transaction.atomicOf(tx) as Atomic;
  const commit = atomic.commit.bind(atomic);
  atomic.commit = async (options) => Object.assign(committed, await commit(options));
  return committed;
}

function drawChanges(run: Run, random: Random): void {
  const deleted = chance(random, 0.5) ? pick(random, run.listed[0]?.keys ?? []) : undefined;
  if (deleted !== undefined) run.writes.set(deleted, null);
  if (chance(random, 0.7)) run.writes.set(newKey(run, random), run.name);
  if (run.writes.size === 0 || chance(random, 0.4)) run.writes.set(pick(random, NOTES), run.name);
}

function newKey({ name }: Run, random: Random): string {
  return `${pick(random, ROOMS)}${between(random, 0, 9)} by ${name}`;
}

function noteRead(run: Run, entry: Entry | null): void {
  if (entry) run.reads = [...run.reads, { key: entry.key, version: entry.version, value: entry.text() }];
}
