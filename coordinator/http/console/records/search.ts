// Lists collections for the console, each by its prefix and name, such as `shop/users`. An operator
// also gets those of the applications.

import type { KvClient } from "../../../../shared/client/client.ts";
import type { CommitOptions } from "../../../../shared/client/values/options.ts";
import { compareKeys } from "../../../../shared/model/record.ts";
import { findCollections } from "../../../records/definitions.ts";
import { splitName } from "../../../records/keys.ts";
import { openCollection } from "../../../records/stored-collection.ts";
import type { Backend } from "../../backend.ts";

/** For each one, the nodes walk their keys. */
const PREFIXES_MAX = 20;

export async function searchCollections(
  kv: KvClient,
  backend: Backend,
  { prefix: typed, isOperator }: { readonly prefix: string; readonly isOperator: boolean },
  limits: CommitOptions,
): Promise<{ readonly collections: readonly string[]; readonly isPartial: boolean }> {
  const apps = isOperator ? (await backend.call<"apps">({ op: "apps" })).apps : [];
  const prefixes = new Set([typed, ...apps.map(({ prefix }) => prefix).filter((prefix) => prefix.startsWith(typed))]);
  const found = new Set<string>();
  let isPartial = prefixes.size > PREFIXES_MAX;
  for (const prefix of [...prefixes].slice(0, PREFIXES_MAX)) {
    const { collections, partial } = await findCollections(kv, prefix, (usage) => backend.call<"usage">(usage), limits);
    for (const { name } of collections) found.add(prefix + name);
    isPartial ||= partial;
  }
  // A token may open just one collection, with a prefix such as `users:`.
  const named = splitName(typed.replace(/:$/, ""));
  if (named && (await openCollection(kv, named.name, { prefix: named.prefix, ...limits })))
    found.add(named.prefix + named.name);
  return { collections: [...found].sort(compareKeys), isPartial };
}
