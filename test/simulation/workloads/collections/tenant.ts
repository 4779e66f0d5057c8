// The users of one tenant, in rounds. Programs compete while others page, then further queries run,
// and at last the stored records are read. judge.ts compares all that with SQLite. This file judges
// the refusals that SQLite does not know, such as NOT_READY.
import { recordKey, rootOf, scopeOf } from "../../../../shared/client/collections/model/format.ts";
import { type ErrorCode, KvError } from "../../../../shared/errors.ts";
import { fieldsIn } from "../../../../shared/json.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import type { World } from "../../world/world.ts";
import { sleep } from "../application.ts";
import type { Deploy, Expectations } from "./deploys.ts";
import { type Answered, type Executed, judge } from "./judge.ts";
import { asResult, insist, isMishap, type Limits, runProgram, runQuery } from "./library-calls.ts";
import { runLoad } from "./loads.ts";
import { BAD_REQUEST, type Call, isWrite, type Program, Programs, type Query } from "./programs.ts";
import { type Instance, NAME, type Records, type Release, RELEASES } from "./releases.ts";
import { cutOf, type Row, type SqliteTable } from "./sqlite-table.ts";
import { stall } from "./stalls.ts";

/** What a run has compared. Queries count if their only right answer is not empty. */
export type Tally = Record<"calls" | "refusals" | "unknown" | Query["kind"], number>;

export interface Surroundings {
  readonly world: World;
  readonly table: SqliteTable;
  readonly instances: readonly Instance[];
  readonly tally: Tally;
}

/** How far the cluster's time may be from the true one (E2). */
const BEHIND_MS_MAX = 2_000;
const AHEAD_MS_MAX = 100;

export class Tenant {
  readonly name: string | undefined;
  /** The ids of the records that may have shared a code since `work` began. */
  readonly duplicates = new Set<string>();
  readonly #around: Surroundings;
  readonly #random: Random;
  readonly #programs: Programs;
  readonly #scope: string;
  #rows: readonly Row[] = [];

  constructor(around: Surroundings, name: string | undefined) {
    this.name = name;
    this.#around = around;
    this.#scope = scopeOf(rootOf(NAME), name);
    this.#random = around.world.stream(this.#scope);
    this.#programs = new Programs(this.#random);
  }

  fill(deploy: Deploy): Promise<void> {
    return this.#round(deploy, [this.#programs.fill()]);
  }

  async work(deploy: Deploy, rounds: number): Promise<void> {
    this.duplicates.clear();
    for (let round = 0; round < rounds; round++) {
      const taken = this.#rows.map(({ id }) => id);
      const programs = this.#programs.round(() => this.#release(deploy), taken);
      await this.#round(deploy, programs);
      await sleep(this.#random() * 50);
    }
  }

  /** What the error of a build advises. */
  async resolveDuplicates(deploy: Deploy): Promise<void> {
    const calls = [...this.duplicates].map((id): Call => ({ kind: "update", id, fields: { codes: [] }, expiry: {} }));
    if (calls.length > 0) await this.#round(deploy, [{ release: "new", calls, runs: "in sequence" }]);
  }

  /** Deletes a record or an entry behind the collection's back, and repairs that. */
  async damageAndRepair(): Promise<void> {
    const instance = this.#instance();
    const { keys } = await insist(() => instance.kv.scanPage({ prefix: this.#scope }));
    const key = pick(this.#random, keys);
    if (key === undefined) return;
    this.#around.world.trace(`${key} is deleted directly`);
    await insist(() => instance.kv.delete(key));
    this.#rows = this.#rows.filter(({ id }) => recordKey(this.#scope, id).key !== key);
    await insist(() => this.#records(instance, "new").repair());
  }

  async clear(): Promise<void> {
    await insist(() => this.#records(this.#instance(), "new").clear());
    this.#rows = [];
  }

  async #round(deploy: Deploy, programs: readonly Program[]): Promise<void> {
    const { table, tally } = this.#around;
    const earliest = Date.now() - BEHIND_MS_MAX;
    const queuing = this.#instance();
    const running = Promise.all(
      programs.map((program) => this.#execute(deploy, program, program.runs === "queued" ? queuing : this.#instance())),
    );
    const [outcomes, ...beside] = await Promise.all([running, this.#ask(deploy, running), this.#ask(deploy, running)]);
    const later = await Promise.all([this.#ask(deploy), this.#ask(deploy)]);
    const after = await insist(() => this.#stored());
    const executed = outcomes.flat();
    const { duplicates, exact } = judge(table, {
      before: this.#rows,
      executed,
      answered: [...beside, ...later].flat(),
      after,
      period: { earliest, latest: Date.now() + AHEAD_MS_MAX },
      enforcesCodes: deploy.during.new === "unsure" ? undefined : deploy.during.new === "ready",
    });
    this.#rows = after;
    for (const id of duplicates) this.duplicates.add(id);
    for (const { kind } of exact) tally[kind]++;
    for (const result of executed.flatMap(({ results }) => results ?? []))
      if (result !== BAD_REQUEST) tally[result.startsWith("duplicate") ? "refusals" : "calls"]++;
  }

  /** @returns nothing for calls that have failed */
  async #execute(deploy: Deploy, program: Program, instance: Instance): Promise<Executed[]> {
    const { release, calls } = program;
    const { result, executed } = await this.#run(deploy, program, instance);
    // A malformed call may be refused before the definition is read.
    const valid = calls.filter((_, at) => executed[0]?.results?.[at] !== BAD_REQUEST);
    const mustFail = deploy.during[release] === "absent" && refusalsOf(deploy.during, release, valid).length > 0;
    this.#expect(program, result, refusalsOf(deploy.during, release, calls), mustFail);
    if (executed.every(({ results }) => results)) return executed;
    this.#around.tally.unknown++;
    await insist(() => this.#barrier(instance));
    return executed;
  }

  async #run(deploy: Deploy, program: Program, instance: Instance): Promise<{ result: unknown; executed: Executed[] }> {
    const records = this.#records(instance, program.release);
    // A write with limits of its own cannot share a commit.
    const limits = program.runs === "queued" && chance(this.#random, 0.7) ? {} : this.#limits(deploy);
    if (program.runs === "insertMany") {
      const { error, inserts } = await runLoad(records, program, limits, this.#random);
      return { result: error ?? inserts.map(({ results }) => results), executed: inserts };
    }
    const result = await runProgram(instance.kv, records, program, limits).catch(asResult);
    if (!(result instanceof KvError)) return { result, executed: [{ program, results: result }] };
    return { result, executed: result.outcome === "failed" ? [] : [{ program, results: undefined }] };
  }

  /** @param programs Those that run beside it. @returns nothing if it has failed */
  async #ask(deploy: Deploy, programs?: Promise<unknown>): Promise<Answered[]> {
    const random = this.#random;
    const query = this.#programs.query(this.#release(deploy));
    const point = chance(random, 0.7) ? "after scanPage" : between(random, 2, 12);
    const limits = programs && chance(random, 0.7) ? stall(point, () => programs) : this.#limits(deploy);
    const instance = this.#instance();
    const answer = await runQuery(instance.kv, this.#records(instance, query.release), query, limits).catch(asResult);
    const status = query.index === "" ? "ready" : deploy.during[query.release];
    const refusals: ErrorCode[] = status === "ready" ? [] : ["NOT_READY", "CURSOR_EXPIRED"];
    const hasLongBound = Object.values(query.bounds).some((bound) => cutOf(bound) !== undefined);
    if (hasLongBound || cutOf(query.startsWith) !== undefined) refusals.push("TOO_LARGE");
    this.#expect(query, answer, refusals, hasLongBound || status === "absent");
    return answer instanceof KvError ? [] : [{ query, answer, isConcurrent: programs !== undefined }];
  }

  /** @throws Error if it was refused for another reason, or has succeeded although it must not */
  #expect(asked: object, result: unknown, refusals: readonly ErrorCode[], mustFail: boolean): void {
    const hasFailed = result instanceof KvError;
    const outcome = hasFailed ? `${result.code}: ${result.message}` : JSON.stringify(result);
    const text = `${this.#scope} ${JSON.stringify(asked)} -> ${outcome}`;
    this.#around.world.trace(text);
    if (hasFailed ? isMishap(result) || refusals.includes(result.code) : !mustFail) return;
    throw new Error(`${text}, instead of ${mustFail ? refusals.join(" or ") : "an answer"}`);
  }

  /**
   * Afterwards no earlier commit of this client can take effect: the write invalidates its old
   * connections (C14), and the checks wait for the locks of the records (T2).
   */
  #barrier(instance: Instance): Promise<void> {
    return instance.kv.transaction(async (tx) => {
      await this.#records(instance, "new").getMany(this.#programs.ids, { tx });
      tx.put("barrier", "");
    });
  }

  async #stored(): Promise<Row[]> {
    const { kv } = this.#instance();
    const { ids } = this.#programs;
    const entries = await Promise.all(ids.map((id) => kv.get(recordKey(this.#scope, id).key)));
    return entries.flatMap((entry, at) => {
      const atMs = entry?.expiresAt?.getTime();
      const expiry = atMs === undefined ? undefined : { earliest: atMs, latest: atMs };
      return entry ? [{ id: ids[at]!, record: fieldsIn(entry.text()), expiry }] : [];
    });
  }

  /** Some calls stall until the deploy has ended, and some give up during their commit. */
  #limits({ ended }: Deploy): Limits {
    const random = this.#random;
    if (chance(random, 0.25)) return stall(between(random, 1, 4), () => ended);
    const { delayMsMax } = this.#around.world.network.faults;
    return chance(random, 0.15) ? { timeoutMs: between(random, 2 * delayMsMax, 8 * delayMsMax) } : {};
  }

  /** Mostly one that can work. */
  #release({ during }: Deploy): Release {
    const likely = RELEASES.filter((release) => during[release] !== "absent" || chance(this.#random, 0.3));
    return pick(this.#random, likely) ?? "old";
  }

  #instance(): Instance {
    return pick(this.#random, this.#around.instances)!;
  }

  #records(instance: Instance, release: Release): Records {
    return this.name === undefined ? instance[release] : instance[release].tenant(this.name);
  }
}

/** Those that an unfinished deploy explains. */
function refusalsOf(during: Expectations, release: Release, calls: readonly Call[]): ErrorCode[] {
  if (during[release] === "ready") return [];
  if (release === "old") return during.outdates && calls.some(isWrite) ? ["OUTDATED"] : [];
  return calls.some((call) => isWrite(call) || (call.kind === "find" && call.index === "code")) ? ["NOT_READY"] : [];
}
