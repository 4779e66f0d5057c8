// Plans a restore: diffs the cluster against the backup, and writes nothing. All validation is
// here, so a dry run finds every problem that the real restore would.
import { KvError } from "../../../shared/errors.ts";
import { KeyTable } from "../../../shared/model/key-hash-table.ts";
import { cursorCluster, parseCursor } from "../../../shared/protocol/cursor.ts";
import { parseCoordinatorRequest } from "../../../shared/protocol/parse-client-request.ts";
import { valueBytes } from "../../../shared/model/record.ts";
import { FOLLOW_KEY, isCheckpoint } from "../../backup/checkpoint.ts";
import type { SavedEntry, Snapshot } from "../../backup/snapshot.ts";
import type { ChangedCollections, ShellContext } from "../command.ts";
import { pagesPastDamage } from "./restore-damage.ts";
import { throwIfCancelled, UsageError } from "../failure.ts";
import { countOf, safeKey, truncate } from "../text.ts";

/** Of the keys to restore, and of those to delete. */
const NAMED_KEYS_MAX = 10_000;
export const REPORT_EVERY_KEYS = 100;

export interface RestoreScope {
  readonly prefix: string;
  /** Only keys that have no value, or a damaged one, are written, and none is deleted. */
  readonly ifAbsent: boolean;
}

export interface KeySample {
  count: number;
  /** The first of the keys. */
  readonly keys: string[];
}

export interface RestorePlan {
  readonly writes: KeySample;
  readonly deletes: KeySample;
  /** Writes that replace a value. */
  readonly overwrites: number;
  readonly unchanged: number;
  readonly collections: ChangedCollections;
  /** Reads the files again. */
  entriesToWrite(): AsyncGenerator<SavedEntry, void>;
}

/** @throws UsageError if the cluster would refuse an entry */
export async function planRestore(context: ShellContext, state: Snapshot, scope: RestoreScope): Promise<RestorePlan> {
  const { prefix, ifAbsent } = scope;
  const valueBytesMax = await context.valueBytesMax();
  const identityOf = ifAbsent ? ({ key }: SavedEntry): string => key : contentOf;
  const present = new KeyTable();
  const [writes, deletes]: [KeySample, KeySample] = [
    { count: 0, keys: [] },
    { count: 0, keys: [] },
  ];
  const collections = context.changedCollections(state, prefix);
  const add = (sample: KeySample, key: string): void => {
    sample.count++;
    if (sample.keys.length < NAMED_KEYS_MAX) sample.keys.push(key);
    collections.note(key);
  };
  let compared = 0;
  let inBoth = 0;
  let isCopy = false;
  let isOneKey = false;
  for await (const page of pagesPastDamage(context, prefix, !ifAbsent)) {
    throwIfCancelled(context);
    // The advice for a damaged key names it as the prefix. Deleted longer keys must not come back.
    isOneKey ||= ifAbsent && page.isDamaged === true && page.keys[0] === prefix;
    for (const entry of page.entries ?? page.keys.map((key) => ({ key, value: "" }))) {
      isCopy ||= entry.key === FOLLOW_KEY;
      if (state.has(entry.key)) {
        if (!page.isDamaged) present.set(identityOf(entry), 1);
        inBoth++;
      } else if (!ifAbsent) add(deletes, entry.key);
      else if (page.isDamaged) context.warn(`The key ${safeKey(entry.key)} stays damaged: the backup lacks it.`);
    }
    compared += page.keys.length;
    context.progress(`restore: compared ${countOf(compared, "key")}`);
  }
  const isInScope = ({ key }: SavedEntry): boolean => (isOneKey ? key === prefix : key.startsWith(prefix));
  const needsWrite = (entry: SavedEntry): boolean => present.get(identityOf(entry)) === 0;
  let unchanged = 0;
  for await (const entry of state.entries()) {
    if (!isInScope(entry)) continue;
    // A cluster that was promoted does not get its checkpoint back, or the old follower could resume
    // and overwrite what has been written here since.
    if (!isCopy && isCheckpoint(entry) && !(await isOtherCluster(context, state))) present.set(identityOf(entry), 1);
    else if (needsWrite(entry)) {
      checkFits(entry, valueBytesMax, "start the cluster with the --max-value of the original one");
      add(writes, entry.key);
    } else unchanged++;
    const checked = writes.count + unchanged;
    if (checked % REPORT_EVERY_KEYS === 0) context.progress(`restore: checked ${countOf(checked, "key")}`);
  }
  return {
    writes,
    deletes,
    overwrites: inBoth - unchanged,
    unchanged,
    collections,
    entriesToWrite: async function* () {
      if (writes.count === 0) return;
      for await (const entry of state.entries()) if (isInScope(entry) && needsWrite(entry)) yield entry;
    },
  };
}

export async function isOtherCluster(context: ShellContext, { mark }: Snapshot): Promise<boolean> {
  const { cluster } = await context.call<"status">({ op: "status" });
  return cluster !== null && parseCursor(mark.cursor)?.cluster !== cursorCluster(cluster);
}

/** @param hint For a value that is too large. @throws UsageError */
export function checkFits(entry: SavedEntry, valueBytesMax: number, hint: string): void {
  try {
    parseCoordinatorRequest({ id: 0, op: "put", ...entry }, valueBytesMax);
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    const what = `the key ${safeKey(truncate(entry.key, 200))} cannot be restored, so nothing was changed`;
    const bytes = valueBytes(entry.value);
    if (bytes <= valueBytesMax) throw new UsageError(`${what}: ${error.message}`);
    throw new UsageError(`${what}: its value has ${bytes} bytes, and this cluster's limit is ${valueBytesMax}`, {
      hint,
    });
  }
}

/** Equal for two entries if the restore can skip the write. */
function contentOf({ key, value, expiresAt }: SavedEntry): string {
  return `${key}\0${expiresAt ?? ""}\0${JSON.stringify(value)}`;
}
