// Derives collections, indexes and foreign keys from Better Auth's schema, with its plugins.
//
// All names in the result are the stored ones, which `modelName` and `fields` can change. An
// index's name depends only on its fields, so deploys with different plugins agree on it.
import { createHash } from "node:crypto";
import type { AuthOptions, FieldSchema, ModelSchema, Schema } from "better-auth/adapters";
import type { Fields } from "../../json.ts";
import { INDEX_FIELDS_MAX, INDEX_NAME_CHARS_MAX } from "../../limits.ts";

export interface Index {
  readonly name: string;
  readonly by: readonly string[];
  readonly unique: boolean;
  readonly ignoreCase: boolean;
  /** A field with a time. */
  readonly sort: string | undefined;
}

export interface ForeignKey {
  readonly child: string;
  readonly field: string;
  readonly parent: string;
  readonly parentField: string;
  readonly onDelete: NonNullable<NonNullable<FieldSchema["references"]>["onDelete"]>;
  /** What "set null" or "set default" stores. */
  readonly replacement: () => unknown;
}

export interface Model {
  readonly name: string;
  /** The most selective come first. */
  readonly indexes: readonly Index[];
  /** The constant default of each field in this deploy, or null. */
  readonly defaults: Fields;
  readonly types: ReadonlyMap<string, unknown>;
  readonly parents: readonly ForeignKey[];
  readonly children: readonly ForeignKey[];
  /** Only an owner may delete an organization, so one has to outlast an interrupted delete. */
  readonly isOwner: (record: Fields) => boolean;
}

interface Wanted {
  readonly fields: readonly string[];
  readonly unique?: boolean | undefined;
  readonly ignoreCase?: boolean;
}

/** Lookups for which the schema has no index, or only one with large groups. */
const LOOKUPS: Readonly<Record<string, readonly Wanted[]>> = {
  account: [{ fields: ["accountId"] }],
  invitation: [{ fields: ["organizationId", "status"] }],
  member: [{ fields: ["organizationId", "userId"] }],
  teamMember: [{ fields: ["teamId", "userId"] }],
  user: [{ fields: [] }, { fields: ["email"], ignoreCase: true }],
  walletAddress: [{ fields: ["address"] }],
};
/** Better Auth deletes old records by a range of these fields. */
const EXPIRY: Readonly<Record<string, string>> = { rateLimit: "lastRequest", verification: "expiresAt" };
const HASH_CHARS = 12;

export function modelsOf(schema: Schema, options: AuthOptions): Model[] {
  const keys = Object.values(schema).flatMap((model) => foreignKeysOf(model, schema));
  const ownerRole = options.plugins?.find(({ id }) => id === "organization")?.options?.creatorRole ?? "owner";
  return Object.entries(schema).map(([key, model]) => {
    const name = model.modelName;
    const fields = Object.entries(model.fields).map(([field, about]) => [storedName(model, field), about] as const);
    const indexes = indexesOf(key, model);
    const unique = indexes.flatMap((index) => (index.unique ? index.by : []));
    const defaultOf = (field: string, { defaultValue }: FieldSchema): unknown =>
      ["string", "number", "boolean"].includes(typeof defaultValue) && !unique.includes(field) ? defaultValue : null;
    const rolesOf = (record: Fields): string[] => String(record[storedName(model, "role")]).split(/\s*,\s*/);
    return {
      name,
      indexes,
      defaults: Object.fromEntries(fields.map(([field, about]) => [field, defaultOf(field, about)])),
      types: new Map(fields.map(([field, { type }]) => [field, type])),
      parents: keys.filter(({ child }) => child === name),
      children: keys.filter(({ parent }) => parent === name),
      isOwner: (record) => key === "member" && rolesOf(record).includes(ownerRole),
    };
  });
}

function storedName({ fields }: ModelSchema, field: string): string {
  return fields[field]?.fieldName || field;
}

/** A reference to a model that the schema lacks, or in an array, is not enforced. */
function foreignKeysOf(model: ModelSchema, schema: Schema): ForeignKey[] {
  return Object.entries(model.fields).flatMap(([field, { type, references, defaultValue = null }]) => {
    if (!references || String(type).endsWith("[]")) return [];
    const { model: target, onDelete = "cascade" } = references;
    const parent = schema[target] ?? Object.values(schema).find(({ modelName }) => modelName === target);
    if (!parent) return [];
    const fallback = onDelete === "set default" ? defaultValue : null;
    return {
      child: model.modelName,
      field: storedName(model, field),
      parent: parent.modelName,
      parentField: storedName(parent, references.field),
      onDelete,
      replacement: (): unknown => (typeof fallback === "function" ? fallback() : fallback),
    };
  });
}

function indexesOf(key: string, model: ModelSchema): Index[] {
  const fields = Object.entries(model.fields).filter(([field]) => field !== "id");
  const wanted: Wanted[] = [
    ...fields.flatMap(([field, { unique, index, references }]) =>
      unique || index || references ? { fields: [field], unique } : [],
    ),
    ...(model.indexes ?? []),
    ...(LOOKUPS[key] ?? []).filter((lookup) => lookup.fields.every((field) => field in model.fields)),
    // A model without a parent is also read as a whole, which would otherwise search every slot.
    ...(fields.some(([, { references }]) => references) ? [] : [{ fields: [] }]),
  ];
  const byName = new Map(wanted.map((one) => indexOf(key, model, one)).map((index) => [index.name, index]));
  return [...byName.values()].sort(
    (one, other) => Number(other.unique) - Number(one.unique) || other.by.length - one.by.length,
  );
}

function indexOf(key: string, model: ModelSchema, { fields, unique = false, ignoreCase = false }: Wanted): Index {
  const by = (unique ? fields : fields.slice(0, INDEX_FIELDS_MAX - 1)).map((field) => storedName(model, field));
  const time = (by.length === 0 ? EXPIRY[key] : undefined) ?? "createdAt";
  const isSorted = !unique && ["date", "number"].includes(String(model.fields[time]?.type));
  const words = unique ? by : [by.length === 0 ? "all" : "by", ...by, ...(ignoreCase ? ["anyCase"] : [])];
  return { name: nameOf(words), by, unique, ignoreCase, sort: isSorted ? storedName(model, time) : undefined };
}

/** A hash tells apart the names that would be too long, or ambiguous. */
function nameOf(words: readonly string[]): string {
  const name = words.join("_");
  if (name.length <= INDEX_NAME_CHARS_MAX && words.every((word) => /^[a-z\d]+$/i.test(word))) return name;
  const hash = createHash("sha256").update(JSON.stringify(words)).digest("hex").slice(0, HASH_CHARS);
  return `${name.replaceAll(/\W/g, "_").slice(0, INDEX_NAME_CHARS_MAX - HASH_CHARS - 1)}_${hash}`;
}
