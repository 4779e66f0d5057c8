// The collection of one model: its queries, and the writes of single records.
//
// Nothing is sent before the first use, so an application can start during an outage. A plain read
// only waits for `prepare` if its own index is missing, so sign-ins continue during a build.
import { KvError } from "../../errors.ts";
import type { Fields } from "../../json.ts";
import type { KvClient } from "../../client/client.ts";
import type { createCollection } from "../../client/collections/collection.ts";
import { CLIENT_INTERNALS } from "../../client/requests/client-internals.ts";
import type { Transaction } from "../../client/transactions/transaction.ts";
import { ANY_VALUE } from "../../client/values/schema.ts";
import { mapInChunks } from "../common.ts";
import { typedFields } from "./affinity.ts";
import { firstDefaults } from "./defaults.ts";
import { explainDuplicate } from "./duplicates.ts";
import { type Plan, planOf } from "./plan.ts";
import type { Index, Model } from "./schema.ts";
import { countOf, matcherOf, type Page, pageOf, type Row, type Where } from "./where.ts";

/** The public types cannot express indexes that are computed at run time. */
type Records = ReturnType<typeof createCollection>;

interface Reading {
  /** Only the lookup of one record joins it, unless `validatesLists`. */
  readonly tx?: Transaction | undefined;
  readonly validatesLists?: boolean;
  readonly reverse?: boolean | undefined;
  readonly offset?: number | undefined;
}

const PAGE_RECORDS = 100;

export function isNotReady(error: unknown): boolean {
  return error instanceof KvError && error.code === "NOT_READY";
}

export class AuthTable {
  readonly model: Model;
  readonly #kv: KvClient;
  /** The value of each field in a record that lacks it. `#load` replaces it, and `#records`. */
  #defaults: Fields;
  #records: Records;
  #loaded: Promise<void> | undefined;
  #prepared: Promise<void> | undefined;
  #isPreparing = false;

  constructor(kv: KvClient, model: Model) {
    this.model = model;
    this.#kv = kv;
    this.#defaults = model.defaults;
    this.#records = this.#declare();
  }

  async get(id: string, tx: Transaction): Promise<Row | null> {
    await this.#whenLoaded();
    const record = await this.#records.get(id, { tx });
    return record && this.#rowOf(record);
  }

  async insert(data: Fields, tx: Transaction): Promise<Row> {
    await this.#whenLoaded();
    // A default that was removed must not reach a new record.
    const removed = Object.keys(this.#defaults).filter((field) => this.#defaults[field] !== null && !(field in data));
    const fields = typedFields(this.model, { ...data, ...Object.fromEntries(removed.map((field) => [field, null])) });
    return this.#rowOf(await this.#whenReady(tx, () => this.#records.insert(fields, { tx })));
  }

  async update(id: string, patch: Fields, tx: Transaction): Promise<Row | null> {
    const fields = typedFields(this.model, patch);
    const record = await this.#whenReady(tx, () => this.#records.update(id, fields, { tx, ignoreUndefined: true }));
    return record && this.#rowOf(record);
  }

  async delete(id: string, tx: Transaction): Promise<void> {
    await this.#whenReady(tx, () => this.#records.delete(id, { tx }));
  }

  select(where: Where, page: Page, tx?: Transaction): Promise<Row[]> {
    const plan = planOf(this.model, where);
    const { order, offset = 0, limit } = page;
    const isInOrder = plan.kind === "groups" && plan.groups.length === 1 && (!order || order.field === plan.index.sort);
    if (!isInOrder) return pageOf(this.rows(where, { tx }), page);
    const skipped = plan.isExact ? offset : 0;
    const rows = this.rows(where, { reverse: order?.reverse, offset: skipped });
    return pageOf(rows, { offset: offset - skipped, limit });
  }

  count(where: Where): Promise<number> {
    const plan = planOf(this.model, where);
    if (plan.kind !== "groups" || !plan.isExact) return countOf(this.rows(where));
    return this.#whenReady(undefined, () => this.#records.count(plan.index.name, plan.groups[0]));
  }

  async *rows(where: Where, reading: Reading = {}): AsyncGenerator<Row, void, undefined> {
    const matches = matcherOf(this.model, where);
    for await (const record of this.#candidates(planOf(this.model, where), reading)) {
      const row = record && this.#rowOf(record);
      if (row && matches(row)) yield row;
    }
  }

  async *#candidates(plan: Plan, reading: Reading): AsyncGenerator<Fields | null, void, undefined> {
    await this.#whenLoaded();
    switch (plan.kind) {
      case "ids":
        return yield* await this.#records.getMany(plan.ids, { tx: plan.ids.length === 1 ? reading.tx : undefined });
      case "unique": {
        const tx = plan.groups.length === 1 ? reading.tx : undefined;
        return yield* await this.#whenReady(tx, () =>
          mapInChunks(plan.groups, (values) => this.#records.find(plan.index.name, values, { tx })),
        );
      }
      case "groups":
        for (const values of plan.groups) yield* this.#group(plan.index, values, plan.range, reading);
        return;
      case "scan":
        return yield* this.#records.all();
    }
  }

  async *#group({ name }: Index, values: Fields, range: object, reading: Reading): AsyncGenerator<Fields> {
    const { reverse, offset } = reading;
    const tx = reading.validatesLists ? reading.tx : undefined;
    let after: string | undefined;
    do {
      const start = after === undefined && offset ? { offset } : { after };
      const options = { ...range, ...start, reverse, limit: PAGE_RECORDS, tx };
      const page = await this.#whenReady(tx, () => this.#records.list(name, values, options));
      yield* page.items;
      after = page.next;
    } while (after !== undefined);
  }

  /** A record of 0.8.0 may have a number as text. */
  #rowOf(record: Fields): Row {
    return typedFields(this.model, { ...this.#defaults, ...record }) as Row;
  }

  /** @throws KvError NOT_READY if `tx` has to run again, because it has read an old definition */
  async #whenReady<Result>(tx: Transaction | undefined, call: () => Promise<Result>): Promise<Result> {
    await (tx ? (this.#prepared ??= this.#prepare()) : this.#whenLoaded());
    try {
      return await call();
    } catch (error) {
      if (!isNotReady(error)) throw explainDuplicate(this.model, CLIENT_INTERNALS.get(this.#kv)?.prefix ?? "", error);
      // An earlier success does not count: an operator may have deleted or restored the keys.
      if (!this.#isPreparing) this.#prepared = this.#prepare();
      await this.#prepared;
      if (tx) throw error;
      return await call();
    }
  }

  #whenLoaded(): Promise<void> {
    return (this.#loaded ??= this.#load().catch((error: unknown) => {
      this.#loaded = undefined;
      throw error;
    }));
  }

  async #load(): Promise<void> {
    this.#defaults = await firstDefaults(this.#kv, this.model);
    this.#records = this.#declare();
  }

  #declare(): Records {
    const { name, indexes } = this.model;
    return this.#kv.collection(`auth.${name}`, declarationOf(indexes, this.#defaults) as never) as unknown as Records;
  }

  async #prepare(): Promise<void> {
    this.#isPreparing = true;
    try {
      // In an outage, this fails the request after one timeout. `prepare` would try five times.
      await this.#load();
      await this.#records.prepare();
    } catch (error) {
      this.#prepared = undefined;
      throw error;
    } finally {
      this.#isPreparing = false;
    }
  }
}

function declarationOf(indexes: readonly Index[], defaults: Fields): object {
  const declared = (field: string, ignoreCase = false): object => ({ field, ignoreCase, default: defaults[field] });
  const sorted = ({ by, sort, ignoreCase }: Index): object => ({
    by: by.map((field) => declared(field, ignoreCase)),
    sort: sort === undefined ? [] : [declared(sort)],
  });
  return {
    // Better Auth validates, and a record keeps the fields of another deploy's plugins.
    schema: ANY_VALUE,
    unique: Object.fromEntries(indexes.filter(({ unique }) => unique).map(({ name, by }) => [name, by])),
    indexes: Object.fromEntries(indexes.filter(({ unique }) => !unique).map((index) => [index.name, sorted(index)])),
  };
}
