// Stores the first default of each field, as SQL's ADD COLUMN does. A record from before the field
// reads as that value, and is indexed under it, whatever a later deploy declares.
import { KvError } from "../../errors.ts";
import { type Fields, fieldsIn } from "../../json.ts";
import type { KvClient } from "../../client/client.ts";
import { rootOf } from "../../client/collections/model/format.ts";
import { RUNS_MAX } from "../../client/transactions/run-transaction.ts";
import { CONCURRENT, retryConflicts } from "../../client/requests/retries/retry-conflicts.ts";
import type { Model } from "./schema.ts";

/** Adds the fields that are new. */
export function firstDefaults(kv: KvClient, { name, defaults }: Model): Promise<Fields> {
  const key = `${rootOf(`auth.${name}`)}definition~defaults`;
  const merge = async (): Promise<Fields> => {
    const entry = await kv.get(key, { consistency: "quorum" });
    const stored = fieldsIn(entry?.text() ?? "");
    const merged = { ...defaults, ...stored };
    if (Object.keys(merged).length > Object.keys(stored).length)
      await kv.atomic().check(key, entry).putJson(key, merged).commit().catch(ignoreReadOnly);
    return Object.fromEntries(Object.keys(defaults).map((field) => [field, merged[field]]));
  };
  return retryConflicts(merge, { runsMax: RUNS_MAX, backoff: CONCURRENT });
}

/** A process that cannot write can still check sessions. */
function ignoreReadOnly(error: unknown): void {
  if (!(error instanceof KvError) || !["FORBIDDEN", "DISK_FULL"].includes(error.code)) throw error;
}
