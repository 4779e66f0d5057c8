// A short `getMany` of an embedded store, in one loop. The bookkeeping of a bulk call, and a
// promise for each key, would take longer than the reads.
import type { GetAnswer } from "../../../protocol/client-messages.ts";
import type { Level } from "../../../protocol/operations.ts";
import type { GetMessage } from "../../connection/wire.ts";
import type { Entry } from "../../values/entry.ts";
import { checkKey, checkOptions, type OperationOptions } from "../../values/options.ts";
import { withPrefix } from "../prefix.ts";
import type { OperationRunner } from "../operation.ts";
import { toEntry } from "../results.ts";

/** More would block the application for longer than a bulk call does. */
const KEYS_MAX = 128;

type Results = PromiseSettledResult<Entry | null>[];

interface Reader {
  getMany(keys: readonly string[], options: OperationOptions): Promise<Results>;
}

/**
 * Reads up to the first key that is invalid or needs a request, and hands the rest to `client`.
 * @returns undefined if it has read none
 */
export function getManyLocally(
  client: Reader,
  keys: readonly string[],
  options: OperationOptions,
  {
    runner,
    prefix,
    level,
  }: { readonly runner: OperationRunner; readonly prefix: string; readonly level: Level | undefined },
): Promise<Results> | undefined {
  const local = runner.localReads;
  if (!local || !Array.isArray(keys) || keys.length > KEYS_MAX) return undefined;
  const results: Results = [];
  try {
    checkOptions("get", options);
    const { consistency = level } = options;
    for (const key of keys as readonly unknown[]) {
      checkKey(key);
      const asked: GetMessage = { op: "get", key, consistency };
      const message = prefix === "" ? asked : (withPrefix(asked, prefix) as GetMessage);
      const found = runner.mayReadLocally(message, options) ? local.read(message.key) : undefined;
      if (found === undefined) break;
      results.push({ status: "fulfilled", value: toEntry(found as GetAnswer | null, asked) });
    }
  } catch {
    // The bulk call reports the error for each key that it concerns.
  }
  if (results.length === 0) return undefined;
  if (results.length === keys.length) return local.deliver(results);
  return client.getMany(keys.slice(results.length), options).then((rest) => [...results, ...rest]);
}
