// One run of a transaction: statements that see its own writes, and foreign keys.
//
// The commit validates each record that was written, or looked up by a unique value. Lists are read
// committed, as in PostgreSQL, with the transaction's writes laid over them.
//
// A delete can be larger than a commit. The records that do not fit are only noted, and database.ts
// deletes them just before the commit. The first of each table always stay in the transaction. So
// the parent goes last, together with the account or the owner that is needed to try again.
// Then `lateChild` lists the children once more, and the commit validates that there are none.
import { KvError } from "../../errors.ts";
import type { Fields } from "../../json.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_KEYS_MAX } from "../../limits.ts";
import type { Transaction } from "../../client/transactions/transaction.ts";
import { Sequence } from "../../client/waits/sequence.ts";
import { commonParentKey, parentKeysOf, type Priority, reservationKey } from "./priority.ts";
import type { ForeignKey } from "./schema.ts";
import type { AuthTable } from "./table.ts";
import { countOf, equals, matcherOf, type Page, pageOf, type Row, type Where } from "./where.ts";

export interface Change {
  readonly where: Where;
  /** Without one, the records are deleted. */
  readonly patch?: (row: Row) => Fields;
  readonly onlyOne?: boolean;
  /** It follows from the delete of a parent. */
  readonly isCascade?: boolean;
}

export interface Changed {
  count: number;
  first: Row | null;
}

/** A parent's value that is gone, so no child may refer to it. */
interface Vacated {
  readonly key: ForeignKey;
  readonly value: unknown;
}

/** Within a transaction, or each by itself. */
export interface Statements {
  select(model: string, where: Where, page: Page): Promise<Row[]>;
  count(model: string, where: Where): Promise<number>;
  insert(model: string, data: Fields): Promise<Row>;
  change(model: string, change: Change): Promise<Changed>;
}

/** The other half is for later writes, and for the indexes that other deploys declare. */
export const BATCH_KEYS_MAX = ATOMIC_KEYS_MAX / 2;
/** An empty list takes three checks, with the other spellings of an id. Records take the rest. */
const VALIDATED_LISTS_MAX = ATOMIC_CHECKED_KEYS_MAX / 5;
const RESERVED_ROWS_PER_TABLE = 2;

export class UnitOfWork implements Statements {
  /** The changes that do not fit, children first. */
  readonly overflow: { readonly model: string; readonly change: Change; readonly rows: readonly Row[] }[] = [];
  readonly #tableOf: (model: string) => AuthTable;
  readonly #tx: Transaction;
  readonly #priority: Priority;
  /** The reservations that this run has already waited for. */
  readonly #passed = new Set<string>();
  /** By model and id. Null is a deleted record. */
  readonly #written = new Map<string, Map<string, Row | null>>();
  /** By model, the records that `change` has taken into the transaction. */
  readonly #taken = new Map<string, number>();
  readonly #vacated: Vacated[] = [];
  #keys = 0;
  /** An overflow commits first, so its cascade would take a child that this has moved away. */
  #hasMovedChild = false;
  /** Two concurrent increments would otherwise read the same value. */
  readonly #writes = new Sequence();

  constructor(tableOf: (model: string) => AuthTable, tx: Transaction, priority: Priority) {
    this.#tableOf = tableOf;
    this.#tx = tx;
    this.#priority = priority;
  }

  async select(model: string, where: Where, page: Page): Promise<Row[]> {
    await this.#priority.renew();
    const rows = await this.#select(model, where, page);
    // A single record may come from a lookup, which the commit validates.
    if (rows.length === 1) this.#priority.want(reservationKey(model, rows[0]?.id));
    return rows;
  }

  #select(model: string, where: Where, page: Page): Promise<Row[]> {
    if (this.#writtenIn(model).size === 0) return this.#tableOf(model).select(where, page, this.#tx);
    return pageOf(this.#rows(model, where), page);
  }

  count(model: string, where: Where): Promise<number> {
    return this.#writtenIn(model).size === 0 ? this.#tableOf(model).count(where) : countOf(this.#rows(model, where));
  }

  insert(model: string, data: Fields): Promise<Row> {
    return this.#writes.run(async () => {
      const table = this.#tableOf(model);
      await Promise.all([this.#checkParents(table, data), this.#giveWay(parentKeysOf(table.model, data))]);
      const row = await table.insert(data, this.#tx);
      this.#keys += keysPerRow(table);
      this.#writtenIn(model).set(row.id, row);
      return row;
    });
  }

  /** @param candidates The records to consider. Default: all. */
  change(model: string, change: Change, candidates?: readonly Row[]): Promise<Changed> {
    return this.#writes.run(() => this.#change(model, change, candidates));
  }

  /**
   * Call it last, after the overflow.
   * @returns the foreign key of a child that was stored since its parent's children were listed
   */
  async lateChild(): Promise<ForeignKey | undefined> {
    for (const { key, value } of this.#vacated) {
      const isBack = [...this.#writtenIn(key.parent).values()].some((row) => row?.[key.parentField] === value);
      if (isBack) continue;
      await this.#priority.renew();
      const children = this.#tableOf(key.child).rows(equals(key.field, value), { tx: this.#tx, validatesLists: true });
      if ((await pageOf(children, { limit: 1 })).length > 0) return key;
    }
    return undefined;
  }

  async *#rows(model: string, where: Where): AsyncGenerator<Row> {
    const table = this.#tableOf(model);
    const written = this.#writtenIn(model);
    const matches = matcherOf(table.model, where);
    for await (const row of table.rows(where, { tx: this.#tx })) if (!written.has(row.id)) yield row;
    for (const row of written.values()) if (row && matches(row)) yield row;
  }

  async #change(model: string, change: Change, candidates?: readonly Row[]): Promise<Changed> {
    const table = this.#tableOf(model);
    const { where, patch, onlyOne } = change;
    const { isOwner, parents } = table.model;
    const matches = matcherOf(table.model, where);
    const written = this.#writtenIn(model);
    const parentKey = commonParentKey(table.model, where);
    if (parentKey !== undefined) this.#priority.want(parentKey);
    const rows = candidates ?? (await this.#select(model, where, { limit: Infinity }));
    const changed: Changed = { count: 0, first: null };
    const excess: Row[] = [];
    for (const listed of rows.toSorted((one, other) => Number(isOwner(other)) - Number(isOwner(one)))) {
      if (written.get(listed.id) === null) continue; // by a cascade, or a cycle of references
      if (this.#take(table, change, listed)) {
        const ownKey = reservationKey(model, listed.id);
        this.#priority.want(parentKey ?? ownKey);
        const keys = [ownKey, ...parentKeysOf(table.model, listed)];
        const [row] = await Promise.all([table.get(listed.id, this.#tx), this.#giveWay(keys)]);
        if (!row || !matches(row)) continue;
        const result = await (patch ? this.#update(table, row, patch(row)) : this.#delete(table, row));
        changed.first ??= result;
        if (!change.isCascade && parents.some(({ field }) => result?.[field] !== row[field]))
          this.#hasMovedChild = true;
      } else {
        excess.push(listed);
        written.set(listed.id, patch ? { ...listed, ...patch(listed) } : null);
      }
      changed.count++;
      if (onlyOne) break;
    }
    if (excess.length > 0) this.overflow.push({ model, change, rows: excess });
    return changed;
  }

  /** It runs beside the reads of a write, so it adds no round trip. */
  async #giveWay(keys: readonly string[]): Promise<void> {
    const unseen = keys.filter((key) => !this.#passed.has(key));
    for (const key of unseen) this.#passed.add(key);
    await Promise.all([this.#priority.renew(), ...unseen.map((key) => this.#priority.giveWay(key))]);
  }

  /** Counts a record towards the commit, unless it has to overflow. Only a delete can. */
  #take(table: AuthTable, { patch, onlyOne, isCascade }: Change, { id }: Row): boolean {
    const { name, children } = table.model;
    if (this.#writtenIn(name).has(id)) return true;
    const taken = this.#taken.get(name) ?? 0;
    const canOverflow = (!patch || isCascade) && !onlyOne && taken >= RESERVED_ROWS_PER_TABLE;
    const isSafe = !this.#hasMovedChild || children.length === 0;
    const isFull = this.#keys >= BATCH_KEYS_MAX || this.#vacated.length >= VALIDATED_LISTS_MAX;
    if (canOverflow && isSafe && isFull) return false;
    this.#taken.set(name, taken + 1);
    this.#keys += keysPerRow(table);
    return true;
  }

  async #update(table: AuthTable, row: Row, patch: Fields): Promise<Row | null> {
    await Promise.all([this.#checkParents(table, patch), this.#giveWay(parentKeysOf(table.model, patch))]);
    const changing = table.model.children.filter(
      ({ parentField }) => patch[parentField] !== undefined && patch[parentField] !== row[parentField],
    );
    for (const key of changing) await this.#checkNoChild(key, row);
    const updated = await table.update(row.id, patch, this.#tx);
    this.#writtenIn(table.model.name).set(row.id, updated);
    for (const key of changing) this.#vacate(key, row);
    return updated;
  }

  async #delete(table: AuthTable, row: Row): Promise<Row> {
    const { name, children } = table.model;
    for (const key of children.filter(restricts)) await this.#checkNoChild(key, row);
    await table.delete(row.id, this.#tx);
    this.#writtenIn(name).set(row.id, null);
    for (const key of children) {
      const value = row[key.parentField];
      if (!restricts(key) && value !== null) await this.#change(key.child, cascadeOf(key, value));
      this.#vacate(key, row);
    }
    return row;
  }

  /** The commit validates this read, so no child is stored after the delete of its parent. */
  async #checkParents({ model }: AuthTable, data: Fields): Promise<void> {
    for (const { child, field, parent, parentField } of model.parents) {
      const value = data[field] ?? null;
      const isOwnParent = parent === child && value === data[parentField];
      if (value === null || isOwnParent || (await this.#exists(parent, parentField, value))) continue;
      throw new KvError("CONDITION_FAILED", `${child}.${field} refers to a record of ${parent} that does not exist`);
    }
  }

  async #checkNoChild({ child, field, parent, parentField }: ForeignKey, row: Row): Promise<void> {
    if (row[parentField] === null || !(await this.#exists(child, field, row[parentField]))) return;
    throw new KvError("CONDITION_FAILED", `${child}.${field} refers to this record of ${parent}: change that first`);
  }

  #vacate(key: ForeignKey, row: Row): void {
    const value = row[key.parentField];
    if (value !== null) this.#vacated.push({ key, value });
  }

  async #exists(model: string, field: string, value: unknown): Promise<boolean> {
    return (await this.select(model, equals(field, value), { limit: 1 })).length > 0;
  }

  #writtenIn(model: string): Map<string, Row | null> {
    const written = this.#written.get(model) ?? new Map<string, Row | null>();
    this.#written.set(model, written);
    return written;
  }
}

export function keysPerRow({ model }: AuthTable): number {
  return 1 + model.indexes.length;
}

/** What the delete of a parent with this value does to its children. */
function cascadeOf({ field, onDelete, replacement }: ForeignKey, value: unknown): Change {
  const change = { where: equals(field, value), isCascade: true };
  return onDelete === "cascade" ? change : { ...change, patch: () => ({ [field]: replacement() }) };
}

function restricts({ onDelete }: ForeignKey): boolean {
  return onDelete === "restrict" || onDelete === "no action";
}
