// Finds the tenants of a collection. There is no registry, so this walks the collection's keys.
import { type EntryKey, type RecordKey, tenantOf } from "../../shared/client/collections/model/format.ts";
import type { Store } from "../../shared/client/collections/store/store.ts";
import type { UpkeepOptions } from "../../shared/client/collections/model/types.ts";
import { walk } from "../../shared/client/collections/store/walk.ts";
import { compareKeys } from "../../shared/model/record.ts";

/** The search ends with the page that reaches one of the limits. */
export interface TenantSearch extends UpkeepOptions {
  readonly keysMax: number;
  readonly tenantsMax: number;
}

export interface FoundTenants {
  /** By name. */
  readonly tenants: readonly string[];
  /** There may be more. */
  readonly partial: boolean;
}

export async function findTenants(store: Store, search: TenantSearch): Promise<FoundTenants> {
  const { keysMax, tenantsMax, ...options } = search;
  const [withKeys, withRecords] = [new Set<string>(), new Set<string>()];
  let keys = 0;
  let isCut = false as boolean;
  const visit = (at: RecordKey | EntryKey): Promise<void> => {
    keys++;
    const tenant = tenantOf(store.root, at.scope);
    if (tenant) withKeys.add(tenant);
    if (tenant && "id" in at) withRecords.add(tenant);
    return Promise.resolve();
  };
  const onPage = (): Promise<boolean> => {
    isCut = keys >= keysMax || withKeys.size > tenantsMax;
    return Promise.resolve(!isCut);
  };
  await walk(store, options, { prefix: store.root, onRecord: visit, onEntry: visit, onPage });
  // A short search may see only the entries of one index. A complete one can tell they are strays.
  const tenants = [...(isCut ? withKeys : withRecords)].sort(compareKeys);
  return { tenants: tenants.slice(0, tenantsMax), partial: isCut || tenants.length > tenantsMax };
}
