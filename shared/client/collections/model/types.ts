// The public types of a collection. All of them follow from its schema and its indexes.
//
// `Input` is what the schema accepts, and `Output` what it returns: a record. `Indexes` and
// `Unique` are the literal types of those two options. Where `Output` is a union, `extends unknown`
// takes each member by itself. The package exports every type of this file, so none can be renamed.
import type { KvError } from "../../../errors.ts";
import type { CommitOptions } from "../../values/options.ts";
import type { StandardSchema } from "../../values/schema.ts";
import type { Transaction } from "../../transactions/transaction.ts";

export interface CollectionOptions<Input, Output, Indexes, Unique> {
  /** Validates each write and read. It needs `id: string`, and gets parsed JSON: a Date is text. */
  readonly schema: StandardSchema<Input, Output>;
  // The first branch only infers the literal. The second checks it, also for misspelt properties,
  // which a constraint would let pass.
  /** Sorted indexes by name, for `list`, `iterate` and `count`. */
  readonly indexes?: [Indexes] extends [never] ? Indexes : Readonly<Record<string, SortedIndex<Output>>> | undefined;
  /** Unique indexes by name, for `find`. A record with a null or missing field is exempt. */
  readonly unique?: [Unique] extends [never]
    ? Unique
    : Readonly<Record<string, NonNullable<SortedIndex<Output>["by"]>>> | undefined;
  /**
   * After this code's `prepare`, code with a lower version cannot prune or rewrite. After its
   * `prune`, that code cannot write at all. Both are OUTDATED. Default: 0.
   */
  readonly version?: number | undefined;
  /**
   * Gets the INVALID_VALUE of each stored record that `list`, `iterate` or `all` meets, with its
   * `details.id`. They await it, and pass over the record. By default they throw, as `get` does.
   */
  readonly onInvalid?: ((error: KvError) => unknown) | undefined;
}

export interface SortedIndex<Output> {
  /** The fields that select a group. An array puts the record into one group per element. */
  readonly by?: readonly IndexField<Output, readonly (string | number | boolean | Date | null)[]>[] | undefined;
  /** The order within a group: ascending, with null first. The id breaks ties. */
  readonly sort?: readonly IndexField<Output>[] | undefined;
}

/** A top-level field that holds text, a number, a boolean, a Date, or `Other`. */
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

/** A value for each `by` field: one element for an array, and null for the records without any. */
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

/** A value of the first `sort` field, or of the id if there is none. */
export type IndexBound<Output, Index> = Index extends { readonly sort: readonly [infer First, ...unknown[]] }
  ? NonNullable<RecordField<Output, First extends { readonly field: infer Name } ? Name : First>>
  : string;

/**
 * The schema's input, with an optional id. A field that the schema converts also takes its output,
 * such as a Date. An input of `unknown`, as in `z.coerce` and `z.preprocess`, takes only that.
 */
export type NewRecord<Input, Output = Input> = (unknown extends Input ? Output : Input) extends infer Member
  ? Member extends unknown
    ? {
        [Name in keyof Member as Exclude<Name, "id">]: unknown extends Member[Name]
          ? RecordField<Output, Name>
          : unknown extends Input
            ? Member[Name]
            : RecordField<Output, Name> extends RecordField<Input, Name>
              ? Member[Name]
              : Member[Name] | Exclude<RecordField<Output, Name>, undefined>;
      } & { id?: string | undefined }
    : never
  : never;

/** The top-level fields to replace. `undefined` removes an optional one. */
export type RecordPatch<Output> = {
  [Name in keyof Output as Exclude<Name, "id">]?: Output[Name] | (undefined extends Output[Name] ? undefined : never);
};

// The compiler does not look for misspelt fields in a function's result. The first branch
// refuses a wrong result, with a message about only its fields. Its template literal keeps
// `Result` from being inferred there.
/** A patch, or a function that returns one, which is its `Result`. */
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
  /** Makes the call a part of this transaction. Then pass `timeoutMs` and `signal` to that. */
  readonly tx?: Transaction | undefined;
}

/** For `insert`, `put`, `update` and `upsert` of a collection. */
export interface RecordWriteOptions extends RecordOptions {
  /** The record and its index entries expire after this time. `null` means never. */
  readonly ttlMs?: number | null | undefined;
  /** They expire at this time. Not together with `ttlMs`. */
  readonly expiresAt?: Date | undefined;
}

/** Selects a part of a sorted index, for `count`, `list` and `iterate`. */
export interface RangeOptions<Bound = unknown> extends RecordOptions {
  /** Inclusive lower bound for the first `sort` field, or else the id. Null is within no bounds. */
  readonly from?: Bound | undefined;
  /** Exclusive upper bound for the same field. */
  readonly to?: Bound | undefined;
  /** The same field is text that begins with this. It heeds the index's `ignoreCase`. */
  readonly startsWith?: (Bound extends number | boolean | Date ? never : string) | undefined;
}

/** For `list`. `iterate` takes all but `limit`. */
// oxlint-disable-next-line no-explicit-any -- so that all lists' options are `ListOptions<Bound>`
export interface ListOptions<Bound = unknown, Output = any> extends RangeOptions<Bound> {
  /** Descending order. `from` stays the lower bound. */
  readonly reverse?: boolean | undefined;
  /** Records in a page, at most 500. Default: 20. */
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
   * - `invalid`: the schema refuses the record or changes an indexed field, or it is too large.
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
 * The records of one tenant. A record that the schema refuses is INVALID_VALUE, in writes as in
 * reads. Writes and indexes are NOT_READY until the collection is prepared.
 */
export interface TenantRecords<Input, Output extends { readonly id: string }, Indexes = {}, Unique = {}> {
  /** Returns the record, or null. */
  get(id: Output["id"], options?: RecordOptions): Promise<Output | null>;

  /** Returns a record or null for each id, in order. It rejects if any read fails. */
  getMany(ids: readonly Output["id"][], options?: RecordOptions): Promise<(Output | null)[]>;

  /** Returns the record with these values in a unique index, or null. */
  find<Name extends keyof Unique & string>(
    index: Name,
    where: IndexWhere<Output, { readonly by: Unique[Name] }>,
    options?: RecordOptions,
  ): Promise<Output | null>;

  /**
   * Stores a new record, and returns it. The id defaults to a UUIDv7. After an unknown outcome,
   * insert it with the error's `details.id`, which cannot store it twice.
   * @throws KvError CONDITION_FAILED with `details.index` if the id or a unique value is taken
   */
  insert(record: NewRecord<Input, Output>, options?: RecordWriteOptions): Promise<Output>;

  /**
   * Inserts any number of records in shared commits, with bounded memory. It is not atomic.
   * @throws KvError at the first refusal. `details.inserted` is the number of leading records that
   * are stored. Of the later ones, `details.storedIds` are stored, and `details.unknownIds` may be.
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
   * @throws KvError CONDITION_FAILED with `details.index` if a unique value is taken
   */
  put(record: Output | (NewRecord<Input, Output> & { id: string }), options?: RecordWriteOptions): Promise<Output>;

  /**
   * Replaces some fields atomically. It keeps the others, and by default the expiry.
   * @param patch Or a synchronous function that returns one. It runs again after a conflict.
   * @returns the new record, or null if the id has none
   * @throws KvError CONDITION_FAILED with `details.index` if a unique value is taken
   */
  update<Result, Ignores extends boolean | undefined = boolean | undefined>(
    id: Output["id"],
    patch: RecordUpdate<Output, Result, Ignores>,
    options?: RecordWriteOptions & {
      /**
       * True skips the fields that are undefined in the patch, and false removes them. By default,
       * they are removed with a warning. In the result of a function, undefined always removes.
       */
      readonly ignoreUndefined?: Ignores | undefined;
    },
  ): Promise<Output | null>;

  /**
   * Updates the record with these values in a unique index, or else inserts one, atomically.
   *
   * ```ts
   * await users.upsert("email", { email }, { insert: { email, name }, update: { name } });
   * ```
   * @returns the new record
   * @throws KvError BAD_REQUEST if `insert` lacks those values, or as `insert` and `update` do
   */
  upsert<Index extends keyof Unique & string, Result, Ignores extends boolean | undefined = boolean | undefined>(
    index: Index,
    where: IndexWhere<Output, { readonly by: Unique[Index] }> extends infer Where
      ? { [Name in keyof Where]: NonNullable<Where[Name]> }
      : never,
    changes: {
      // The condition always holds. It lets a collection pass for one of a more general record.
      readonly insert: Index extends string ? NewRecord<Input, Output> : unknown;
      /** A patch, or a function that returns one, as for `update`. */
      readonly update: RecordUpdate<Output, Result, Ignores>;
    },
    options?: RecordWriteOptions & { readonly ignoreUndefined?: Ignores | undefined },
  ): Promise<Output>;

  /** Deletes a record with its index entries. Those of a damaged record stay until `repair`. */
  delete(id: Output["id"], options?: RecordOptions): Promise<{ readonly found: boolean }>;

  /**
   * Returns a page of some groups of a sorted index. Pages are no snapshot: a record that moves
   * during the paging can be missed, or appear on two pages. Every other one appears once.
   * @throws KvError CURSOR_EXPIRED if `after` is from another index, or from before it was changed
   */
  list<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: ListOptions<IndexBound<Output, Indexes[Name]>, Output>,
  ): Promise<RecordPage<Output>>;

  /** Yields the records of all pages of `list`. One that this client moves ahead is not repeated. */
  iterate<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: Omit<ListOptions<IndexBound<Output, Indexes[Name]>, Output>, "limit">,
  ): AsyncGenerator<Output, void, undefined>;

  /**
   * Yields the page of `list`, and again whenever it has changed. A slow loop skips to the latest
   * page. After the first page, it outlasts any outage. `signal` ends the loop without an error, and
   * so does closing the client.
   *
   * ```ts
   * for await (const { items } of users.watch("city", { city: "Rome" })) console.log(items);
   * ```
   * @throws KvError as `list` does. After the first page, transient errors are retried.
   */
  watch<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: Omit<ListOptions<IndexBound<Output, Indexes[Name]>, Output>, "tx">,
  ): AsyncGenerator<RecordPage<Output>, void, undefined>;

  // A wrapper such as `(index, where, options) => …` only gets its types if all three signatures
  // have the same type parameter, and take that many arguments.
  /** Counts the records of this tenant. It searches all slots: an index without `by` is faster. */
  count<_Name extends keyof Indexes & string>(options?: CommitOptions, ...none: never[]): Promise<number>;
  /** For a wrapper that passes on the arguments of either other form. */
  count<Name extends keyof Indexes & string>(
    index: Name | CommitOptions | undefined,
    where: ListWhere<IndexWhere<Output, Indexes[Name]>>,
    options?: RangeOptions<IndexBound<Output, Indexes[Name]>>,
  ): Promise<number>;
  // `Parameters` compares an overload with `any` for its `Name`, and without `Extract` gives never.
  /** Counts the entries in some groups of a sorted index, without reading their records. */
  count<Name extends keyof Indexes & string>(
    index: Name,
    where: ListWhere<IndexWhere<Output, Indexes[Extract<keyof Indexes, Name>]>>,
    options?: RangeOptions<IndexBound<Output, Indexes[Extract<keyof Indexes, Name>]>>,
  ): Promise<number>;

  /** Yields every record of this tenant, in no order. */
  all(options?: CommitOptions): AsyncGenerator<Output, void, undefined>;

  /** Deletes the records of this tenant, each in its own transaction. Stop its writers first. */
  clear(options?: UpkeepOptions): Promise<void>;

  /**
   * Compares the records with the schema and the indexes, and returns up to 1,000 problems. On the
   * collection itself, it covers all tenants.
   */
  check(options?: UpkeepOptions): Promise<CollectionProblem[]>;

  /** Like `check`, but also adds missing entries and deletes stray ones. It changes no record. */
  repair(options?: UpkeepOptions): Promise<CollectionProblem[]>;
}

/** The records without a tenant, and the upkeep of all tenants, which works while they write. */
export type Collection<Input, Output extends { readonly id: string }, Indexes = {}, Unique = {}> = TenantRecords<
  Input,
  Output,
  Indexes,
  Unique
> & {
  /** Returns a tenant's records, with ids and unique values of their own. It needs no set-up. */
  tenant(name: string): TenantRecords<Input, Output, Indexes, Unique>;

  /** Yields the name of each tenant that has a record, once and in no order. It scans all keys. */
  tenants(options?: CommitOptions): AsyncGenerator<string, void, undefined>;

  /**
   * Builds the declared indexes that are missing, and drops none. Call it at the start, or in the
   * deploy. It resumes an interrupted build, and several processes may call it concurrently.
   * @throws KvError CONDITION_FAILED, INVALID_VALUE or TOO_LARGE at a record that it cannot index
   */
  prepare(options?: UpkeepOptions): Promise<void>;

  /** Drops the indexes that this code does not declare, and ends the writes of a lower `version`. */
  prune(options?: UpkeepOptions): Promise<void>;

  /** Stores each record as the schema reads it, so fields that the schema strips are lost. */
  rewrite(options?: UpkeepOptions): Promise<void>;
};
