// Validates the arguments of `kv.collection`, and brings its indexes into their stored form.
import { badRequest, type KvError } from "../../../errors.ts";
import { type Fields, isObject } from "../../../json.ts";
import { COLLECTION_INDEXES_MAX, INDEX_FIELDS_MAX, INDEX_NAME_CHARS_MAX } from "../../../limits.ts";
import { quotedKey } from "../../../text.ts";
import { encodeText } from "../../values/key-parts.ts";
import { checkSchema, type StandardSchema } from "../../values/schema.ts";
import { checkName, fieldsOf, scalarOf } from "./arguments.ts";
import type { DeclaredIndex, IndexedField } from "./format.ts";

/** Where `records --schema`, with its own copy of this code, finds a declaration. */
export const DECLARATION = Symbol.for("holdfast.collection.declaration");

/** What this process's code says of a collection. The stored definition may differ. */
export interface Declaration {
  readonly name: string;
  readonly schema: StandardSchema;
  readonly indexes: readonly DeclaredIndex[];
  readonly version: number;
  readonly onInvalid: ((error: KvError) => unknown) | undefined;
}

/** @throws KvError BAD_REQUEST, TOO_LARGE */
export function declarationOf(name: string, options: unknown): Declaration {
  checkName("a collection", name);
  // An escaped name would be outside the prefixes of watches, restores and tokens.
  if (encodeText(name) !== name)
    throw badRequest(
      `rename the collection ${quotedKey(name)}: use letters, digits and _-.@+, or kv.prefix for a namespace`,
    );
  const given = fieldsOf("the options of collection", options, ["schema", "unique", "indexes", "version", "onInvalid"]);
  const { schema, unique = {}, indexes: sorted = {}, version = 0, onInvalid } = given;
  checkSchema(schema);
  if (typeof version !== "number" || !Number.isSafeInteger(version) || version < 0)
    throw badRequest("version must be a whole number from 0 on");
  if (onInvalid !== undefined && typeof onInvalid !== "function") throw badRequest("onInvalid must be a function");
  const indexes = [
    ...Object.entries(fieldsOf("unique", unique)).map(([index, by]) => uniqueIndex(index, by)),
    ...Object.entries(fieldsOf("indexes", sorted)).map(([index, fields]) => sortedIndex(index, fields)),
  ];
  if (indexes.length > COLLECTION_INDEXES_MAX)
    throw badRequest(`a collection has at most ${COLLECTION_INDEXES_MAX} indexes, not ${indexes.length}: remove some`);
  indexes.forEach(checkIndex);
  const twice = repeated(indexes.map((index) => index.name));
  if (twice !== undefined) throw badRequest(`both unique and indexes have an index ${twice}: rename one`);
  return { name, schema, indexes, version, onInvalid: onInvalid as Declaration["onInvalid"] };
}

function uniqueIndex(name: string, fields: unknown): DeclaredIndex {
  const by = fieldList(`unique.${name}`, fields);
  if (by.length === 0) throw badRequest(`unique.${name} needs at least one field, as in ["email"]`);
  return { name, unique: true, by, sort: [] };
}

function sortedIndex(name: string, given: unknown): DeclaredIndex {
  const path = `indexes.${name}`;
  const { by = [], sort = [] } = fieldsOf(path, given, ["by", "sort"]);
  return { name, unique: false, by: fieldList(`${path}.by`, by), sort: fieldList(`${path}.sort`, sort) };
}

function checkIndex({ name, by, sort }: DeclaredIndex): void {
  if (!/^\w+$/.test(name) || name.length > INDEX_NAME_CHARS_MAX)
    throw badRequest(`rename the index ${quotedKey(name)}: use 1 to ${INDEX_NAME_CHARS_MAX} letters, digits or _`);
  if (name === "id") throw badRequest('rename the index "id": in details.index, that name means a duplicate id');
  if (by.length + sort.length > INDEX_FIELDS_MAX)
    throw badRequest(`the index ${name} has more than ${INDEX_FIELDS_MAX} fields: join some in a field of their own`);
}

function fieldList(path: string, given: unknown): IndexedField[] {
  if (!Array.isArray(given)) throw badRequest(`${path} must be an array of fields, as in ["email"]`);
  const fields = Array.from(given, (field, at) => indexedField(`${path}[${at}]`, field));
  const twice = repeated(fields.map(({ field }) => field));
  if (twice !== undefined) throw badRequest(`${path} has the field ${quotedKey(twice)} twice: remove one`);
  return fields;
}

function indexedField(path: string, given: unknown): IndexedField {
  const long: Fields = isObject(given) ? fieldsOf(path, given, ["field", "ignoreCase", "default"]) : { field: given };
  const { field, ignoreCase = false, default: fallback = null } = long;
  if (typeof field !== "string" || field === "")
    throw badRequest(`${path} must name a field, as in "email" or { field: "email", ignoreCase: true }`);
  if (field.includes("."))
    throw badRequest(`${path} cannot be a nested field: copy ${quotedKey(field)} into a top-level one`);
  if (typeof ignoreCase !== "boolean") throw badRequest(`${path}.ignoreCase must be true or false`);
  const stored = (value: unknown): unknown => scalarOf(`${path}.default`, value);
  return {
    field,
    ...(ignoreCase && { ignoreCase }),
    ...(fallback !== null && { default: Array.isArray(fallback) ? fallback.map(stored) : stored(fallback) }),
  };
}

function repeated(names: readonly string[]): string | undefined {
  return names.find((name, at) => names.indexOf(name) !== at);
}
