// The tables of one Better Auth instance. It runs transactions, and the statements outside of them.
// Such a statement changes its records in batches, each in a transaction of its own.
import { assert } from "../../assert.ts";
import { KvError, withOutcome } from "../../errors.ts";
import type { Fields } from "../../json.ts";
import { DEADLINE_MS_DEFAULT } from "../../limits.ts";
import type { KvClient } from "../../client/client.ts";
import { NamedQueues } from "../../client/requests/queues/limiter.ts";
import { RUNS_MAX, type TransactionOptions } from "../../client/transactions/run-transaction.ts";
import type { Transaction } from "../../client/transactions/transaction.ts";
import { TAKES_NO_TURNS } from "../../client/transactions/turn.ts";
import { outside } from "../../client/context/function-run.ts";
import { batchesOf } from "../common.ts";
import { Priority } from "./priority.ts";
import type { ForeignKey, Model } from "./schema.ts";
import { isNotReady, AuthTable } from "./table.ts";
import { BATCH_KEYS_MAX, type Change, type Changed, keysPerRow, type Statements, UnitOfWork } from "./unit-of-work.ts";
import type { Page, Row, Where } from "./where.ts";

const PATIENCE = { deadlineAtMs: Infinity, outageMs: DEADLINE_MS_DEFAULT };
/** A single conflict is common, and another run is cheaper than a reservation. */
const RUNS_WITHOUT_PRIORITY = 2;
/**
 * A transaction with a turn could wait for a reservation, whose owner waits for that turn. So
 * Better Auth's transactions take no turns (T17).
 */
const WITHOUT_TURNS: TransactionOptions = { [TAKES_NO_TURNS]: true };

type Work<Result> = (unit: UnitOfWork) => Promise<Result>;

/** What the runs of one transaction share. */
interface Runs {
  readonly priority: Priority;
  count: number;
  /** An overflow commits by itself, so no later error takes it back. */
  hasEffect: boolean;
}

/** A conflict that a run notices before its commit. */
class LateChildError extends KvError {
  constructor({ child, parent }: ForeignKey) {
    super(
      "CONDITION_FAILED",
      `a record of ${child} was added during each attempt to remove its ${parent}: stop the writer that adds them, and try again`,
    );
  }
}

export class Database implements Statements {
  readonly #kv: KvClient;
  readonly #tables: ReadonlyMap<string, AuthTable>;
  readonly #queues = new NamedQueues();

  constructor(kv: KvClient, models: readonly Model[]) {
    this.#kv = kv;
    this.#tables = new Map(models.map((model) => [model.name, new AuthTable(kv, model)]));
  }

  select(model: string, where: Where, page: Page): Promise<Row[]> {
    return this.#table(model).select(where, page);
  }

  count(model: string, where: Where): Promise<number> {
    return this.#table(model).count(where);
  }

  insert(model: string, data: Fields): Promise<Row> {
    return this.transaction((unit) => unit.insert(model, data));
  }

  async change(model: string, change: Change, candidates?: readonly Row[], outer?: Runs): Promise<Changed> {
    const table = this.#table(model);
    const batchRows = change.onlyOne ? 1 : Math.floor(BATCH_KEYS_MAX / keysPerRow(table));
    const total: Changed = { count: 0, first: null };
    try {
      for await (const batch of batchesOf(candidates ?? table.rows(change.where), batchRows)) {
        const commit = (): Promise<Changed> =>
          this.transaction((unit) => unit.change(model, change, batch), outer?.priority);
        // The updates of a record, such as a rate limit, are queued: all but one would conflict.
        const queue = { name: `${model}:${batch[0]?.id}`, runningMax: 1 };
        const { count, first } = await (change.patch && !change.isCascade
          ? this.#queues.run(queue, PATIENCE, commit)
          : commit());
        if (outer && count > 0) outer.hasEffect = true;
        total.count += count;
        total.first ??= first;
        if (change.onlyOne && first) break;
      }
    } catch (error) {
      throw total.count > 0 ? withOutcome(error, "unknown") : error;
    }
    return total;
  }

  /** @param work Runs again after a conflict. */
  async transaction<Result>(work: Work<Result>, outer?: Priority): Promise<Result> {
    const priority = new Priority(this.#kv, outer);
    try {
      return await this.#commit(work, priority);
    } finally {
      await priority.release();
    }
  }

  async #commit<Result>(work: Work<Result>, priority: Priority): Promise<Result> {
    const runs: Runs = { priority, count: 0, hasEffect: false };
    for (;;) {
      try {
        // Better Auth's hooks have no tx to pass, and the adapter lists without it on purpose.
        return await this.#kv.transaction((tx) => outside(() => this.#run(work, tx, runs)), WITHOUT_TURNS);
      } catch (error) {
        // A table that was not ready has prepared itself since.
        const mayPass = isNotReady(error) || error instanceof LateChildError;
        if (!mayPass || runs.count >= RUNS_MAX) throw runs.hasEffect ? withOutcome(error, "unknown") : error;
      }
    }
  }

  async #run<Result>(work: Work<Result>, tx: Transaction, runs: Runs): Promise<Result> {
    const { priority } = runs;
    if (++runs.count > RUNS_WITHOUT_PRIORITY) await priority.reserve();
    const unit = new UnitOfWork((model) => this.#table(model), tx, priority);
    const result = await work(unit);
    if (unit.overflow.length > 0) await priority.reserve(); // it takes too long to wait for a conflict
    for (const { model, change, rows } of unit.overflow) await this.change(model, change, rows, runs);
    const late = await unit.lateChild();
    if (late) throw new LateChildError(late);
    return result;
  }

  #table(model: string): AuthTable {
    const table = this.#tables.get(model);
    assert(table !== undefined, "Better Auth only passes the models of its schema");
    return table;
  }
}
