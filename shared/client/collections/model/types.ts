// The public types of a collection. All of them follow from its schema and its indexes.
//
// `Input` is what the schema accepts, and `Output` what it returns: a record. `Indexes` and
// `Unique` are the literal types of those two options. Where `Output` is a union, `extends unknown`
// takes each member by itself. The package exports every type of this file.
import type { KvError } from "../../../errors.ts";
import type { CommitOptions } from "../../values/options.ts";
import type { StandardSchema } from "../../values/schema.ts";
import type { Transaction } from "../../transactions/transaction.ts";

export interface CollectionOptions<Input, Output, Indexes, Unique> {
  /** Validates each write and read. It needs `id: string`, and gets parsed JSON: a Date is text. */
  readonly schema: StandardSchema<Input, Output>;
  // The first branch only infers the literal. The second checks it, also for misspelt properties,
  // which a constraint would let pass.
  /** Sorted indexes by name, for `list`, `iterate`, `watch` and `count`. */
  readonly indexes?: [Indexes] extends [never] ? Indexes : Readonly<Record<string, SortedIndex<Output>>> | undefined;
  /** Unique indexes by name, for `find`. A record with a null or missing field is exempt. */
  readonly unique?: [Unique] extends [never]
    ? Unique
    : Readonly<Record<string, NonNullable<SortedIndex<Output>["by"]>>> | undefined;
  /**
   * Raise it when records get a new shape. Once this code has called `prepare`, code with a lower
   * version gets OUTDATED from `prune` and `rewrite`. Once this code has called `prune`, the older
   * code gets OUTDATED from every write. Default: 0.
   */
  readonly version?: number | undefined;
  /**
   * Gets the INVALID_VALUE of each stored record that `list`, `iterate` or `all` meets, with its
   * `details.id`. These methods await your callback, and then skip the record. By default they
   * throw, as `get` does.
   *
   * `count` still includes the record, and so does `offset` without a `filter`.
   */
  readonly onInvalid?: ((error: KvError) => unknown) | undefined;
}

export interface SortedIndex<Output> {
  /** The fields that select a group. An array puts the record into one group per element. */
  readonly by?: readonly IndexField<Output, readonly (string | number | boolean | Date | null)[]>[] | undefined;
  /**
   * The order within a group: ascending, with null first. The id breaks ties.
   *
   * Mixed types sort as null, false, true, text, numbers. To sort one number descending, store its
   * negative.
   */
  readonly sort?: readonly IndexField<Output>[] | undefined;
}

/**
 * The name of a top-level field that holds text, a number, a boolean or a Date. A field of `by` or
 * of a unique index can also hold an array of those.
 *
 * In place of the name, `{ field: "email", ignoreCase: true }` compares and sorts text in lower
 * case, after Unicode normalization (NFC). `{ field: "rank", default: 3 }` gives a value to the
 * stored records that lack the field. Use the same default as in the schema.
 */
export type IndexField<Output, Other = never> = Output extends unknown
  ? // The keys of a loose object would be just `string`, so this leaves out its index signature.
    // With a conditional after `as`, TypeScript 5.2 takes no ESM client for a CommonJS one.
    keyof { [Name in keyof Output as Exclude<Name, Extract<string, Name>>]: 0 } extends infer Name
    ? Name extends keyof Output
      ? Output[Name] extends string | number | boolean | Date | null | undefined | Other
        ? | Name
          | {
              readonly field: Name;
              /** Compares and sorts text in lower case, after Unicode normalization (NFC). */
              readonly ignoreCase?: boolean;
              /** Stands in for a field that is not stored. Repeat the schema's default here. */
              readonly default?: Readonly<Output[Name]>;
            }
        : never
      : never
    : never
  : never;

/** The type of a field. It includes undefined if a member of a union lacks the field. */
export type RecordField<Output, Name> = Output extends unknown
  ? Name extends keyof Output
    ? Output[Name]
    : undefined
  : never;

/**
 * An object with a value for each `by` field, or for each field of a unique index. For a field that
 * holds an array, pass one element. In a sorted index, null selects the records without a value.
 *
 * If a value has no match, the query tries what its field's schema makes of it. A value that the
 * schema refuses is a miss. If only its type is wrong, its exact spelling is converted, so `"5"`
 * finds 5.
 *
 * A union, or a step around the object such as `preprocess`, hides what becomes of a field. The
 * query then also tries the value trimmed, in lower or upper case, and as a number, text, boolean
 * or date. All tries together cost a miss at most one more round trip.
 */
export type IndexWhere<Output, Index> = Index extends { readonly by: readonly (infer Field)[] }
  ? {
      [Name in (Field extends { readonly field: infer Named } ? Named : Field) & string]: RecordField<
        Output,
        Name
      > extends infer Value
        ? Value extends readonly (infer Element)[]
          ? Element | null
          : Value extends undefined
            ? null
            : Value
        : never;
    }
  : Record<string, never>;

/** The result of `anyOf`. */
export interface AnyOf<Value> {
  readonly [Symbol.toStringTag]: "AnyOf";
  readonly values: readonly Value[];
}

/** An `IndexWhere` in which each field also takes `anyOf`. */
export type ListWhere<Where> = { [Name in keyof Where]: Where[Name] | AnyOf<Where[Name]> };

/**
 * A value of the first `sort` field, or of the id if there is none.
 *
 * It is converted to the type of that field, or else refused. For a date, pass a Date,
 * milliseconds, text with a time zone, or the start of an ISO date such as `"2026-05"`, which means
 * UTC. A range never includes null. Times that are stored as text only sort correctly within a
 * second if all have the same number of decimals.
 */
export type IndexBound<Output, Index> = Index extends { readonly sort: readonly [infer First, ...unknown[]] }
  ? NonNullable<RecordField<Output, First extends { readonly field: infer Name } ? Name : First>>
  : string;

/**
 * The schema's input, with an optional id. A field that the schema converts also takes its output,
 * such as a Date. With `z.coerce` or `z.preprocess`, TypeScript accepts only the output type.
 */
export type NewRecord<Input, Output = Input> = (
  Record<string, unknown> extends Input ? Output : Input
) extends infer Member
  ? Member extends unknown
    ? {
        [Name in keyof Member as Exclude<Name, "id">]: unknown extends Member[Name]
          ? RecordField<Output, Name>
          : Record<string, unknown> extends Input
            ? Member[Name]
            : RecordField<Output, Name> extends RecordField<Input, Name>
              ? Member[Name]
              : Member[Name] | Exclude<RecordField<Output, Name>, undefined>;
      } & { id?: string | undefined }
    : never
  : never;

/** The top-level fields to replace. With `ignoreUndefined: false`, undefined removes one. */
export type RecordPatch<Output> = {
  [Name in keyof Output as Exclude<Name, "id">]?: Output[Name] | (undefined extends Output[Name] ? undefined : never);
};

// The compiler does not look for misspelt fields in a function's result. The first branch
// refuses a wrong result, with a message about only its fields. Its template literal keeps
// `Result` from being inferred there.
/**
 * A `RecordPatch`, or a function that gets the current record and returns a patch.
 *
 * The function may also change its record, `delete` fields, and return it.
 */
export type RecordUpdate<Output, Result, Ignores> = false extends
  | (Result extends void ? false : true)
  | {
      [Name in keyof Result]: Result[Name] extends RecordField<Output, Name> | undefined ? true : false;
    }[keyof Result]
  ? (record: Output) => { [Name in `${keyof Result & string}`]?: RecordField<Output, Name> }
  : | RecordPatch<[Ignores] extends [true] ? Partial<Output> : Output>
    | ((record: Output) => Result & RecordPatch<Output>);

/** For the calls of a collection that can join a transaction. */
export interface RecordOptions extends CommitOptions {
  /**
   * Makes the call a part of this transaction, whose `timeoutMs` and `signal` then apply. Begin the
   * transaction on a client with the same prefix as the collection's.
   */
  readonly tx?: Transaction | undefined;
}

/** For `insert`, `put`, `update` and `upsert` of a collection. */
export interface RecordWriteOptions extends RecordOptions {
  /** As for a read, but not that of `kv.watchQuery`. */
  readonly tx?: (Transaction & { readonly isReadOnly?: never }) | undefined;
  /**
   * The record and its index entries expire after this many ms. `null` means never. `update(id, {},
   * { ttlMs })` changes only the expiry. Reads do not return the expiry, so also store it in a
   * field if you want to show it.
   */
  readonly ttlMs?: number | null | undefined;
  /** They expire at this time. Not together with `ttlMs`. */
  readonly expiresAt?: Date | undefined;
}

/** Selects a part of a sorted index. `Bound` is the type of its first `sort` field. */
export interface RangeOptions<Bound = unknown> extends RecordOptions {
  /**
   * Inclusive lower bound for the first `sort` field, or for the id if the index has none. Any
   * bound excludes the records in which that field is null.
   */
  readonly from?: Bound | undefined;
  /** Exclusive upper bound for the same field. */
  readonly to?: Bound | undefined;
  /**
   * Only records in which the same field begins with this text. The index's `ignoreCase` applies.
   */
  readonly startsWith?: (Bound extends number | boolean | Date ? never : string) | undefined;
}

/** For `list`. `iterate` takes all but `limit`, and `watch` all but `tx`. */
// oxlint-disable-next-line no-explicit-any -- so that all lists' options are `ListOptions<Bound>`
export interface ListOptions<Bound = unknown, Output = any> extends RangeOptions<Bound> {
  /** Descending order. `from` stays the lower bound. */
  readonly reverse?: boolean | undefined;
  /**
   * Records in a page, at most 500. Without it, `list` returns all records. But `watch` has pages
   * of 20, and so has a `list` whose options have the key `after` or `offset`, even as undefined.
   */
  readonly limit?: number | undefined;
  /** Records to skip, for numbered pages. The cost grows with it. Not together with `after`. */
  readonly offset?: number | undefined;
  /** Keeps only some records. It runs in this process, and `list` reads until its page is full. */
  readonly filter?: ((record: Output) => boolean | null | undefined) | undefined;
  /**
   * The `next` of the previous page. For a loop, declare `let after: string | undefined;` without a
   * value, or the compiler finds the type of the page circular.
   */
  readonly after?: string | null | undefined;
}

/** For the long calls of a collection. `timeoutMs` bounds each step, and `signal` the whole call. */
export interface UpkeepOptions extends CommitOptions {
  /** Called after each page of keys, with the number of records so far. */
  readonly onProgress?: ((progress: { readonly records: number }) => void) | undefined;
}

export interface RecordPage<Output> {
  readonly items: Output[];
  /** Pass it as `after` for the next page. Undefined on the last one. */
  readonly next: string | undefined;
}

export interface CollectionProblem {
  /**
   * - `missing`: a record lacks an index entry, or the entry has another expiry.
   * - `stray`: an index entry belongs to no record.
   * - `duplicate`: another record has the same unique value.
   * - `invalid`: the schema refuses the record or changes an indexed field, it is too large, or it
   *   has a value that cannot be sorted, such as a time with an offset.
   */
  readonly kind: "missing" | "stray" | "duplicate" | "invalid";
  /** Of the record, or of the stray entry. */
  readonly key: string;
  readonly tenant?: string;
  /** Of the record. A stray entry has none. */
  readonly id?: string;
  /** The name of the index, if the record lacks an entry or has a duplicate. */
  readonly index?: string;
  /** The key cannot be read from the disk. */
  readonly damaged?: true;
}

/**
 * The records of one tenant. It has all methods of a collection except `tenant`, `tenants`,
 * `prepare`, `prune` and `rewrite`.
 */
export interface TenantRecords<Input, Output extends { readonly id: string }, Indexes = {}, Unique = {}> {
  /**
   * Returns the record with this id, or null.
   * @example
   * const user = await users.get("u1");
   */
  get(id: Output["id"], options?: RecordOptions): Promise<Output | null>;

  /**
   * Returns a record or null for each id, in order. It rejects if any read fails.
   * @example
   * const [first, second] = await users.getMany(["u1", "u2"]);
   */
  getMany(ids: readonly Output["id"][], options?: RecordOptions): Promise<(Output | null)[]>;

  /**
   * Returns the record with these values in a unique index, or null.
   *
   * The index exempts null. So null is a miss if the index has one field, and otherwise refused.
   * @example
   * const user = await users.find("email", { email: "ann@example.org" });
   */
  find<Name extends keyof Unique & string>(
    index: Name,
    where: IndexWhere<Output, { readonly by: Unique[Name] }> extends infer Where
      ? {
          [Field in keyof Where]: Exclude<
            Where[Field],
            Unique[Name] extends readonly [unknown, unknown, ...unknown[]] ? null : never
          >;
        }
      : never,
    options?: RecordOptions,
  ): Promise<Output | null>;

  /**
   * Stores a new record, and returns it. Without an id, it gets the schema's default, or else a
   * UUIDv7. A default that makes a UUID or empty text is not used, because a UUIDv7 sorts by time.
   *
   * After an unknown outcome, repeat the call with the error's `details.id` as the id. That cannot
   * store the record twice.
   * @throws KvError CONDITION_FAILED with `details.index` if the id or a unique value is taken
   * @example
   * const { id } = await users.insert({ email: "ann@example.org", city: "Rome", age: 34 });
   */
  insert(record: NewRecord<Input, Output>, options?: RecordWriteOptions): Promise<Output>;

  /**
   * Inserts the records of an array, a generator or a stream of any length. It writes them in
   * shared commits, with bounded memory.
   *
   * It is not atomic. It stops at the first record that is refused, or at a commit whose outcome is
   * unknown. Whatever the error's `outcome` says, the first `details.inserted` records of your
   * input are stored. Correct or drop the refused record, and resume after the stored ones.
   * A retryable error only has the outcome `failed` if no record is stored.
   *
   * Some later records may be stored, too: `details.storedIds` names those that are, and
   * `details.unknownIds` those that may be. Delete them before you resume, or leave them out if
   * your records have their own ids. In TypeScript, cast the details:
   * `error.details as { inserted: number; storedIds: string[]; unknownIds: string[] }`.
   *
   * If your source throws, you get its error, and all records that it has yielded are stored.
   * `kv.close` waits for an array or a synchronous generator, but stops a stream.
   * @throws KvError as `insert` does
   * @example
   * const { inserted } = await users.insertMany([
   *   { email: "bob@example.org", city: "Oslo", age: 51 },
   *   { email: "eve@example.org", city: "Rome", age: 28 },
   * ]);
   */
  insertMany(
    // Naming the array gives a short message for a wrong record in one.
    records:
      | readonly NewRecord<Input, Output>[]
      | Iterable<NewRecord<Input, Output>>
      | AsyncIterable<NewRecord<Input, Output>>,
    options?: UpkeepOptions,
  ): Promise<{ readonly inserted: number }>;

  /**
   * Inserts a record, or replaces it and its expiry. Returns the new one.
   *
   * It keeps the stored fields that the schema does not read, unless the schema refuses the stored
   * record.
   * @throws KvError CONDITION_FAILED with `details.index` if a unique value is taken
   * @example
   * await users.put({ id: "u1", email: "ann@example.org", city: "Oslo", age: 34 });
   */
  put(record: Output | (NewRecord<Input, Output> & { id: string }), options?: RecordWriteOptions): Promise<Output>;

  /**
   * Replaces some fields of a record atomically. It keeps the other fields, and by default the
   * expiry.
   *
   * A nested object in the patch replaces the stored one. See docs/schemas.md#patches.
   * @param patch The new fields, or a synchronous function that gets the record and returns them.
   * The function runs again after a conflict.
   * @returns the new record, or null if no record has this id
   * @throws KvError CONDITION_FAILED with `details.index` if a unique value is taken
   * @throws KvError BAD_REQUEST for a field that the schema does not declare
   * @example
   * await users.update("u1", { city: "Oslo" });
   * await users.update("u1", ({ age }) => ({ age: age + 1 }));
   * await users.update("u1", {}, { ttlMs: 60_000 }); // expires in a minute
   */
  update<Result, Ignores extends boolean | undefined = boolean | undefined>(
    id: Output["id"],
    patch: RecordUpdate<Output, Result, Ignores>,
    options?: RecordWriteOptions & {
      /**
       * True skips the fields that are undefined in the patch, and false removes them. By default,
       * such a field is refused if removing it would change the record. True does not apply to the
       * result of a function.
       */
      readonly ignoreUndefined?: Ignores | undefined;
    },
  ): Promise<Output | null>;

  /**
   * Updates the record with these values in a unique index, or else inserts one, atomically.
   * To insert or replace by id, use `put`.
   * @returns the new record
   * @throws KvError BAD_REQUEST if `insert` lacks those values, or as `insert` and `update` do
   * @example
   * const email = "ann@example.org";
   * await users.upsert("email", { email }, {
   *   insert: { email, city: "Rome", age: 34 },
   *   update: { city: "Rome" },
   * });
   */
  upsert<Index extends keyof Unique & string, Result, Ignores extends boolean | undefined = boolean | undefined>(
    index: Index,
    where: IndexWhere<Output, { readonly by: Unique[Index] }> extends infer Where
      ? { [Name in keyof Where]: NonNullable<Where[Name]> }
      : never,
    changes: {
      // The condition always holds. It lets a collection pass for one of a more general record.
      /** A whole record, which must have the values of `where`. */
      readonly insert: Index extends string ? NewRecord<Input, Output> : unknown;
      /** A patch, or a function that returns one, as for `update`. */
      readonly update: RecordUpdate<Output, Result, Ignores>;
    },
    options?: RecordWriteOptions & {
      readonly ignoreUndefined?: Ignores | undefined;
    },
  ): Promise<Output>;

  /**
   * Deletes a record with its index entries.
   *
   * If the disk has damaged the record, its entries stay until you call `repair`.
   * @example
   * const { found } = await users.delete("u1");
   */
  delete(
    id: Output["id"],
    options?: Omit<RecordWriteOptions, "ttlMs" | "expiresAt">,
  ): Promise<{ readonly found: boolean }>;

  /**
   * Returns the records that match `where`, in the order of a sorted index. With `limit`, `after`
   * or `offset`, it returns a page of them.
   *
   * Outside a transaction, a list is not a snapshot. A record that moves within the index meanwhile
   * can be missed, or appear on two pages. Every other record appears once.
   *
   * With a `filter`, it stops searching after `timeoutMs`. It then returns its page if that is
   * full, and otherwise throws TIMEOUT.
   *
   * In a transaction, a record that enters, leaves or moves within the range causes a conflict, and
   * so does an edit of a record that was read. `list` reads at least one record beyond its page.
   * @throws KvError CURSOR_EXPIRED if `after` is from another index, or from before it was changed
   * @throws KvError TOO_LARGE for more than 100,000 records or 64 MiB: use `iterate`
   * @example
   * const { items, next } = await users.list("byCity", { city: "Rome" }, { limit: 50 });
   * if (next) await users.list("byCity", { city: "Rome" }, { limit: 50, after: next });
   * const thirties = await users.list("byCity", { city: "Rome" }, { from: 30, to: 40 });
   */
  list<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: ListOptions<IndexBound<Output, Indexes[Name]>, Output>,
  ): Promise<RecordPage<Output>>;

  /**
   * Yields the records of `list`, however many. Changing a record's sort field in the loop, through
   * the same client, does not repeat the record.
   * @example
   * for await (const user of users.iterate("byCity", { city: "Rome" })) console.log(user.email);
   */
  iterate<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: Omit<ListOptions<IndexBound<Output, Indexes[Name]>, Output>, "limit">,
  ): AsyncGenerator<Output, void, undefined>;

  /**
   * Yields a page of `list`, by default of 20 records, and yields it again whenever it has changed.
   *
   * A slow loop skips to the latest page. After the first page, the loop outlasts any outage.
   * `signal` ends it without an error, and so does closing the client. See
   * docs/watches.md#live-lists.
   *
   * A list is read again at most every 50 ms, and only if a change affects its groups. An expired
   * record leaves the page when the store deletes it, usually within seconds.
   * @throws KvError as `list` does. After the first page, transient errors are retried.
   * @example
   * for await (const { items } of users.watch("byCity", { city: "Rome" })) console.log(items);
   */
  watch<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: Omit<ListOptions<IndexBound<Output, Indexes[Name]>, Output>, "tx">,
  ): AsyncGenerator<RecordPage<Output>, void, undefined>;

  /**
   * Counts one tenant's records, or the records that have no tenant. It searches all slots, so
   * counting an index without `by` is faster.
   * @example
   * const total = await users.count();
   */
  count(options?: CommitOptions): Promise<number>;
  /**
   * Counts the entries in some groups of a sorted index, without reading their records.
   * @example
   * const adults = await users.count("byCity", { city: "Rome" }, { from: 18 });
   */
  count<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: RangeOptions<IndexBound<Output, Indexes[Name]>>,
  ): Promise<number>;

  /**
   * Yields all records, in no particular order. On `users.tenant(name)`, those are the tenant's
   * records. On `users`, they are the records that have no tenant.
   * @example
   * for await (const user of users.all()) console.log(user.email);
   */
  all(options?: CommitOptions): AsyncGenerator<Output, void, undefined>;

  /**
   * Deletes one tenant's records, or the records that have no tenant. Each is deleted in its own
   * transaction, so stop their writers first.
   * @example
   * await users.tenant("acme").clear();
   */
  clear(options?: UpkeepOptions): Promise<void>;

  /**
   * Compares the records with the schema and the indexes, and returns up to 1,000 problems. On the
   * collection itself, it covers all tenants.
   * @example
   * for (const { kind, key } of await users.check()) console.log(kind, key);
   */
  check(options?: UpkeepOptions): Promise<CollectionProblem[]>;

  /**
   * Like `check`, but also adds missing entries and deletes stray ones. It changes no record.
   *
   * It also mends an entry that the disk has damaged. For a damaged record, restore or delete it
   * first.
   * @example
   * const problems = await users.repair();
   */
  repair(options?: UpkeepOptions): Promise<CollectionProblem[]>;
}

/**
 * The result of `kv.collection`. Its reads and writes reach only the records that have no tenant.
 * That includes `all`, `count` and `clear`.
 *
 * A record that the schema refuses throws INVALID_VALUE, in writes as in reads. Until the
 * collection is prepared, writes and reads of an index throw NOT_READY. All reads are at `quorum`.
 *
 * A client runs 64 writes of a collection concurrently, and those of one id in order. Further
 * writes wait, unless they have a `tx`. Waiting writes of one record share a commit, unless they
 * have an expiry, a `timeoutMs` or a `signal`. Each still gets its own result.
 *
 * A write that has a conflict in each of its runs throws CONDITION_FAILED without `details.index`.
 * After an unknown outcome, either the record and all its index entries have changed, or none has.
 *
 * A write also throws INVALID_VALUE if the schema turns null or empty text into 0, or `"false"`
 * into true, or if a `toJSON` loses a value. A `sort` field refuses what would sort wrongly: a time
 * with an offset, or a decimal whose JSON is text.
 */
export type Collection<Input, Output extends { readonly id: string }, Indexes = {}, Unique = {}> = TenantRecords<
  Input,
  Output,
  Indexes,
  Unique
> & {
  /**
   * Returns a tenant's records, with ids and unique values of their own. It needs no set-up.
   * @example
   * const user = await users.tenant("acme").find("email", { email: "ann@example.org" });
   */
  tenant(name: string): TenantRecords<Input, Output, Indexes, Unique>;

  /**
   * Yields the name of each tenant that has a record, once and in no particular order. It scans all
   * keys of the collection.
   * @example
   * for await (const name of users.tenants()) console.log(name, await users.tenant(name).count());
   */
  tenants(options?: CommitOptions): AsyncGenerator<string, void, undefined>;

  /**
   * Builds the declared indexes that are missing, for all tenants, and drops none. Call it when the
   * application starts, or in the deploy.
   *
   * It resumes an interrupted build, and several processes may call it concurrently. The
   * application can write during a build, but reading the new index throws NOT_READY until it ends.
   *
   * If `version` has changed, or the way in which the schema reads an indexed field, it checks every
   * record once. Otherwise it reads none.
   *
   * A changed index exists twice until the `prune`, and both count towards a record's entries.
   * @throws KvError CONDITION_FAILED, INVALID_VALUE or TOO_LARGE at a record that it cannot index,
   * INVALID_VALUE if the schema changes an indexed value of a stored record, or BAD_REQUEST for an
   * index on an object or on a field that the schema lacks
   * @example
   * await users.prepare({ onProgress: ({ records }) => console.log(records) });
   */
  prepare(options?: UpkeepOptions): Promise<void>;

  /**
   * Drops the indexes that this code does not declare, for all tenants. From then on, code with a
   * lower `version` cannot write. It repeats the check of `prepare`, because old code may have
   * written since.
   *
   * It keeps a unique index until its replacement is built, so call it again after that `prepare`.
   * Other processes can still use a dropped index in a `find` without `tx`, for up to a second.
   * @throws KvError INVALID_VALUE, after all its other work, if a record needs a `rewrite`
   * @example
   * await users.prune(); // once the processes of the previous deploy are gone
   */
  prune(options?: UpkeepOptions): Promise<void>;

  /**
   * Stores each record of all tenants as the schema reads it. It only erases the fields that the
   * schema strips once this code has called `prune`, with a `version` above 0.
   * @throws KvError INVALID_VALUE at a record that would lose a field before that, or move in an
   * index of other code, and CONDITION_FAILED at one that would become a duplicate
   * @example
   * await users.rewrite();
   */
  rewrite(options?: UpkeepOptions): Promise<void>;
};
