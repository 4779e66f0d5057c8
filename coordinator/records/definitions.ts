// Finds collections, and reads their stored definitions. There is no registry: a collection is a
// folder that has a definition.
import type { KvClient } from "../../shared/client/client.ts";
import type { Definition, StoredIndex } from "../../shared/client/collections/model/format.ts";
import { PlainView } from "../../shared/client/collections/store/views.ts";
import type { CommitOptions } from "../../shared/client/values/options.ts";
import { KEY_BYTES_MAX, USAGE_LIMIT_MAX } from "../../shared/limits.ts";
import { compareKeys } from "../../shared/model/record.ts";
import type { UsageAnswer } from "../../shared/protocol/answers/usage.ts";
import { definitionIn, firstDefinitionKey, splitName } from "./keys.ts";

export interface FoundCollections {
  /** By name. */
  readonly collections: readonly { readonly name: string; readonly indexes: readonly StoredIndex[] }[];
  /** Not all folders were measured, so a collection may be missing. */
  readonly partial: boolean;
}

/** Sends the request, which sees the same keys as the client. */
type Measure = (request: {
  readonly op: "usage";
  readonly prefix: string;
  readonly limit: number;
}) => Promise<Pick<UsageAnswer, "entries" | "other" | "notes">>;

/** The collections directly below a prefix. */
export async function findCollections(
  kv: KvClient,
  prefix: string,
  measure: Measure,
  limits: CommitOptions = {},
): Promise<FoundCollections> {
  const { entries, other, notes = [] } = await measure({ op: "usage", prefix, limit: USAGE_LIMIT_MAX });
  const keyOf = (name: string): string => firstDefinitionKey({ prefix, name });
  const names = entries
    .filter(({ folder, name }) => folder && name.endsWith(":"))
    .map(({ name }) => name.slice(prefix.length, -1))
    .filter((name) => splitName(name)?.prefix === "" && Buffer.byteLength(keyOf(name)) <= KEY_BYTES_MAX)
    .sort(compareKeys);
  const values = await new PlainView(kv, limits).getMany(names.map(keyOf));
  const collections = names.flatMap((name, place) => {
    const definition = definitionIn(values[place]?.text);
    return definition ? [{ name, indexes: currentIndexes(definition) }] : [];
  });
  // An estimate is no reason: `usage` only samples the large folders, or else reports a rest.
  return { collections, partial: other.keys > 0 || notes.length > 0 };
}

/** Until `prune`, a changed index is stored twice. Its name then means the newest that is ready. */
export function currentIndexes({ indexes }: Definition): StoredIndex[] {
  const bestLast = indexes.toSorted(
    (one, other) => Number(one.ready) - Number(other.ready) || one.number - other.number,
  );
  return [...new Map(bestLast.map((index) => [index.name, index])).values()];
}
