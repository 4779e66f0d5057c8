// Two releases of an application, which declare the same collection differently. The new one adds
// a field with a default and a unique index, and changes, drops and adds a sorted index.
import type { KvClient } from "../../../../shared/client/client.ts";
import { createCollection } from "../../../../shared/client/collections/collection.ts";
import type { StandardSchema } from "../../../../shared/client/values/schema.ts";
import type { Fields } from "../../../../shared/json.ts";

export const NAME = "issues";
export const RELEASES = ["old", "new"] as const;
export type Release = (typeof RELEASES)[number];

export type Issues = ReturnType<typeof createCollection>;
export type Records = ReturnType<Issues["tenant"]>;

/** A client, with the collection as each release declares it. */
export interface Instance extends Readonly<Record<Release, Issues>> {
  readonly kv: KvClient;
}

export const DEFAULT_RANK = 3;
const OLD_FIELDS = ["title", "open", "owner", "tags", "codes"] as const;
/** Besides the id. */
export const FIELDS = { old: OLD_FIELDS, new: [...OLD_FIELDS, "rank"] } as const;
export type Field = (typeof FIELDS.new)[number];

/** The indexes that the other release lacks, or declares differently. */
export const OWN_INDEXES = { old: ["main", "every"], new: ["main", "tag", "code"] };

/** @param version Of the new release. Above 0, its `prune` locks the old one out. */
export function instanceOf(kv: KvClient, version = 0): Instance {
  const title = [{ field: "title", ignoreCase: true }, "owner"];
  return {
    kv,
    old: createCollection(kv, NAME, {
      schema: schemaOf("old"),
      unique: { title },
      indexes: { main: { by: ["open"], sort: ["title"] }, every: {} },
    }),
    new: createCollection(kv, NAME, {
      schema: schemaOf("new"),
      unique: { title, code: ["codes"] },
      indexes: {
        main: { by: ["owner"], sort: [{ field: "rank", default: DEFAULT_RANK }, "title"] },
        tag: { by: ["tags", "open"], sort: [{ field: "owner", ignoreCase: true }] },
      },
      version,
    }),
  };
}

/** Like zod's objects, it strips the fields that it does not know. */
export function schemaOf(release: Release): StandardSchema {
  const validate = (value: unknown): { value: Fields } => {
    const given: Fields = { rank: DEFAULT_RANK, ...(value as Fields) };
    const known = ["id", ...FIELDS[release]].filter((field) => field in given);
    return { value: Object.fromEntries(known.map((field) => [field, given[field]])) };
  };
  return { "~standard": { version: 1, validate } };
}

/** The form in which records are compared. As in SQL, a missing field is null. */
export function shown(release: Release, record: Fields | null | undefined): string {
  return record ? JSON.stringify(["id", ...FIELDS[release]].map((field) => record[field])) : "none";
}
