// Finds the schema of a collection among the exports of an application's module.
import { type Declaration, DECLARATION } from "../../../shared/client/collections/model/declaration.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { asFields, type Fields, isObject } from "../../../shared/json.ts";
import { UsageError } from "../../../shared/usage-error.ts";

interface Candidate {
  /** Such as `users`, or `db.users` in an exported object. */
  readonly path: string;
  readonly schema: StandardSchema;
  /** Undefined for a bare schema. */
  readonly collection?: string;
}

export interface Wanted {
  readonly file: string;
  /** Default: the exported collection of that name. */
  readonly path: string | undefined;
  readonly collection: string;
}

/** @throws UsageError that lists the candidates */
export function exportedSchema(exports: Fields, { file, path, collection }: Wanted): StandardSchema {
  const candidates = candidatesIn(exports);
  // CommonJS has its names in the default export.
  const [found, ...others] = candidates.filter((one) =>
    path === undefined ? one.collection === collection : [path, `default.${path}`].includes(one.path),
  );
  if (found && others.every(({ schema }) => schema === found.schema)) return found.schema;
  const what = path === undefined ? `collection ${collection}` : `schema or collection ${path}`;
  const choices = candidates.map((one) => `#${one.path}`).join(", ");
  throw new UsageError(`${file} exports ${found ? "more than one" : "no"} ${what}`, {
    hint: choices ? `after its name, write one of ${choices}` : "export the collection, or its schema",
  });
}

function candidatesIn(exports: Fields): Candidate[] {
  return Object.entries(exports).flatMap(([name, value]) => {
    const candidate = candidateOf(name, value);
    if (candidate || !isObject(value)) return candidate ?? [];
    return Object.keys(value).flatMap((key) => memberOf(name, value, key) ?? []);
  });
}

function memberOf(name: string, parent: object, key: string): Candidate | undefined {
  try {
    return candidateOf(`${name}.${key}`, asFields(parent)[key]);
  } catch {
    return undefined; // a getter of something else that the module exports
  }
}

function candidateOf(path: string, value: unknown): Candidate | undefined {
  // ArkType's schemas are functions.
  if (!isObject(value) && typeof value !== "function") return undefined;
  if ("~standard" in value) return { path, schema: value as StandardSchema };
  if (!(DECLARATION in value)) return undefined;
  const { name, schema } = value[DECLARATION] as Declaration;
  return { path, schema, collection: name };
}
