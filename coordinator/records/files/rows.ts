// What the readers of all formats get, and what they return.
import type { Fields } from "../../../shared/json.ts";
import type { JsonType } from "../json-types.ts";
import type { Remarks } from "./remarks.ts";

export interface Problem {
  readonly problem: string;
  /** Of its field, such as `["items", 2, "price"]`. */
  readonly path?: readonly (string | number)[];
  /** Without a field: what it shares with other rows, although their text differs. */
  readonly kind?: string;
}

/** `place` is such as `row 3`, as a spreadsheet counts, or `line 3`. */
export type Row = { readonly place: string } & ({ readonly fields: Fields } | Problem);

/** An undefined value means that the record lacks the field. */
export type Reading = { readonly value: unknown } | { readonly problem: string };

export interface FieldType {
  readonly types: ReadonlySet<JsonType>;
  /** Whether all its text is like 2030-12-31, which spreadsheets rewrite. */
  readonly hasOnlyDays: boolean;
  readonly isOptional: boolean;
  /** What a write of the value stores, or undefined if it is refused. Only a schema can tell. */
  readonly outputOf?: (value: unknown) => unknown;
  /** Tells a refusal from a result of undefined. */
  readonly accepts?: (value: unknown) => boolean;
}

/** Whether all text in the field is a date or a day. */
export function holdsDates({ types, hasOnlyDays }: FieldType): boolean {
  return types.has("text") ? hasOnlyDays : types.has("date");
}

/** The fields of a collection, according to its schema or its stored records. */
export interface FieldTypes {
  readonly names: readonly string[];
  /** @param examples The file's values for the field. */
  field(name: string, examples: readonly unknown[]): FieldType | undefined;
  /** What may be a mistake in a record that can be stored. @param given Before the schema. */
  doubtsAbout(record: Fields, given: Fields): Iterable<string>;
}

export type TypesByName = Map<string, Set<JsonType>>;

export interface ReadOptions {
  readonly types: FieldTypes;
  /** Whether the application's schema will check the rows. */
  readonly hasSchema: boolean;
  /** The names that the schema reads. A step may convert such a column in its own way. */
  readonly askedFor: ReadonlySet<string>;
  /** Those of these types that a record of any tenant has. Only if `types` come from records. */
  readonly findStored?: ((wanted: TypesByName) => Promise<TypesByName>) | undefined;
  /** Whether the collection would take such a record. */
  readonly isValid: (fields: Fields) => boolean;
  readonly remarks: Remarks;
  /** Gets the number of rows that are parsed so far. It may throw. */
  readonly onParsed: (rows: number) => void;
  /** Throws unless the heap has room, also for the pointers to so many more rows. */
  readonly checkHeap: (rows: number) => void;
}
