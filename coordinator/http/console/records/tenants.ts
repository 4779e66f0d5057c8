// The tenants that the console offers for a collection. Each visit asks, so the search is short.

import type { KvClient } from "../../../../shared/client/client.ts";
import type { CommitOptions } from "../../../../shared/client/values/options.ts";
import { splitName } from "../../../records/keys.ts";
import { openCollection } from "../../../records/stored-collection.ts";
import type { FoundTenants } from "../../../records/tenants.ts";

const SEARCH = { keysMax: 10_000, tenantsMax: 1_000 };

/** @param path The collection's name, with its prefix. */
export async function offeredTenants(kv: KvClient, path: string, limits: CommitOptions): Promise<FoundTenants> {
  const named = splitName(path);
  const collection = named && (await openCollection(kv, named.name, { prefix: named.prefix, ...limits }));
  return collection ? await collection.tenants(SEARCH) : { tenants: [], partial: false };
}
