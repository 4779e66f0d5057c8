// The public types of a collection. All of them follow from its schema and its indexes.
import type { CommitOptions } from "../options.ts";
import type { StandardSchema } from "../schema.ts";
import type { Transaction } from "../transaction.ts";

type Scalar = string | number | boolean | Date | null | undefined;
type Names<T, Allowed> = { [F in keyof T]-?: T[F] extends Allowed ? F : never }[keyof T] & string;
type Field<T, Allowed> = {
  [F in Names<T, Allowed>]: F | { readonly field: F; readonly ignoreCase?: boolean; readonly default?: T[F] };
}[Names<T, Allowed>];

export type IndexFields<T> = readonly Field<T, Scalar | readonly Scalar[]>[];
export interface SortedIndex<T> {
  readonly by?: IndexFields<T>;
  readonly sort?: readonly Field<T, Scalar>[];
}

type NameOf<F> = F extends { readonly field: infer Name } ? Name : F;
type Wanted<V> = V extends readonly (infer Element)[] ? Element | null : V extends undefined ? null : V;
type Where<T, Fields> = Fields extends readonly (infer F)[]
  ? { readonly [Name in NameOf<F> & keyof T]: Wanted<T[Name]> }
  : Record<string, never>;
type Group<T, I> = Where<T, I extends { readonly by: infer Fields } ? Fields : undefined>;
type Bound<T, I> = I extends { readonly sort: readonly [infer First, ...unknown[]] }
  ? NonNullable<T[NameOf<First> & keyof T]>
  : string;
type New<Value> = Value extends unknown ? Omit<Value, "id"> & { readonly id?: string } : never;
type Patch<T> = { readonly [F in keyof T as Exclude<F, "id">]?: T[F] };

export interface RecordOptions extends CommitOptions {
  readonly tx?: Transaction | undefined;
}
export interface RecordWriteOptions extends RecordOptions {
  readonly ttlMs?: number | null | undefined;
  readonly expiresAt?: Date | undefined;
}
export interface RangeOptions<Value = unknown> extends CommitOptions {
  readonly from?: Value | undefined;
  readonly to?: Value | undefined;
}
export interface ListOptions<Value = unknown> extends RangeOptions<Value> {
  readonly reverse?: boolean | undefined;
  readonly limit?: number | undefined;
  readonly after?: string | undefined;
}
export interface UpkeepOptions extends CommitOptions {
  readonly onProgress?: ((progress: { readonly records: number }) => void) | undefined;
}
export interface RecordPage<T> {
  readonly items: T[];
  readonly next: string | undefined;
}
export interface CollectionProblem {
  readonly kind: "missing" | "stray" | "duplicate" | "invalid";
  /** Of the record, or of the stray entry. */
  readonly key: string;
  readonly tenant?: string;
  /** Of the record. A stray entry has none. */
  readonly id?: string;
  /** The name of the index, if the record lacks an entry or has a duplicate. */
  readonly index?: string;
}

export interface CollectionOptions<Input, T, I, U> {
  readonly schema: StandardSchema<Input, T>;
  readonly indexes?: I;
  readonly unique?: U;
  readonly version?: number;
}

export interface Records<Input, T, I, U> {
  get(id: string, options?: RecordOptions): Promise<T | null>;
  getMany(ids: readonly string[], options?: RecordOptions): Promise<(T | null)[]>;
  find<N extends keyof U>(index: N, where: Where<T, U[N]>, options?: RecordOptions): Promise<T | null>;
  insert(value: New<unknown extends Input ? T : Input>, options?: RecordWriteOptions): Promise<T>;
  put(record: T, options?: RecordWriteOptions): Promise<T>;
  update(id: string, patch: Patch<T> | ((record: T) => Patch<T>), options?: RecordWriteOptions): Promise<T | null>;
  delete(id: string, options?: RecordOptions): Promise<{ readonly found: boolean }>;
  list<N extends keyof I>(
    index: N,
    where: Group<T, I[N]>,
    options?: ListOptions<Bound<T, I[N]>>,
  ): Promise<RecordPage<T>>;
  iterate<N extends keyof I>(
    index: N,
    where: Group<T, I[N]>,
    options?: Omit<ListOptions<Bound<T, I[N]>>, "limit">,
  ): AsyncGenerator<T>;
  count<N extends keyof I>(index: N, where: Group<T, I[N]>, options?: RangeOptions<Bound<T, I[N]>>): Promise<number>;
  all(options?: CommitOptions): AsyncGenerator<T>;
  clear(options?: UpkeepOptions): Promise<void>;
  check(options?: UpkeepOptions): Promise<CollectionProblem[]>;
  repair(options?: UpkeepOptions): Promise<CollectionProblem[]>;
}

export interface Collection<Input, T, I, U> extends Records<Input, T, I, U> {
  tenant(name: string): Records<Input, T, I, U>;
  prepare(options?: UpkeepOptions): Promise<void>;
  prune(options?: UpkeepOptions): Promise<void>;
  rewrite(options?: UpkeepOptions): Promise<void>;
}
