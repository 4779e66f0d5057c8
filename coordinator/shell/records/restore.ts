// The action restore: one record from a backup. It is an ordinary write through today's definition,
// so it gets the entries of today's indexes, and a unique value that is taken refuses it.
import { recordKey, rootOf, scopeOf } from "../../../shared/client/collections/model/format.ts";
import { isSameJson } from "../../../shared/client/collections/values/trees.ts";
import { isDamaged, KvError } from "../../../shared/errors.ts";
import { fieldsIn } from "../../../shared/json.ts";
import { hiddenPrefix } from "../../../shared/model/applications.ts";
import { textOf } from "../../../shared/model/value.ts";
import { quotedKey } from "../../../shared/text.ts";
import { FolderReader } from "../../backup/folder/reader.ts";
import { keyAt, lastSaved, type SavedKey } from "../../backup/folder/saved-key.ts";
import type { PlainRecord } from "../../records/stored-collection.ts";
import type { Reply } from "../command.ts";
import { agree } from "../commands/delete-prefix.ts";
import { throwIfCancelled } from "../failure.ts";
import { escaped, sizeText } from "../text.ts";
import { withHome } from "../io/files.ts";
import { parseRestoreTime } from "../io/moment.ts";
import { type Action, commandFor } from "./action.ts";
import { beginWrite } from "./change.ts";
import { recordReply } from "./read.ts";

interface Copy {
  readonly record: PlainRecord;
  readonly expiresAt: Date | undefined;
  /** The time of its mark. */
  readonly at: string;
}

/** The stored record, compared with the copy. */
type Present = "absent" | "equal" | "different" | "damaged";

export async function restoreRecord(action: Action): Promise<Reply> {
  const { context, target, words } = action;
  const [id = ""] = words;
  const copy = await copyOf(action, id);
  checkNotExpired(copy);
  const present = await compare(action, copy);
  const restored = present !== "equal";
  if (restored) await write(action, copy, present);
  const { lines, json } = recordReply(context, copy.record);
  return {
    intro: restored
      ? escaped(`Restored ${quotedKey(id)}.`)
      : "The record equals that copy. For an older one, use --at.",
    lines,
    notes: [
      `This is the state of ${copy.at}.`,
      ...(present === "damaged" ? [`To delete its old index entries, run ${commandFor(target, "repair")}.`] : []),
    ],
    json: { ...json, at: copy.at, restored },
  };
}

async function write(action: Action, copy: Copy, present: Present): Promise<void> {
  const { context, collection, args } = action;
  const { record, expiresAt, at } = copy;
  if (present !== "absent") {
    await agree(context, args, escaped(`replace the record ${quotedKey(record.id)} with its state of ${at}`));
    checkNotExpired(copy); // the answer may have taken long
  }
  beginWrite(action, record.id);
  // The application may have created the record meanwhile.
  if (present === "absent") await collection.bringBack(record, expiresAt);
  else await collection.replace(record, expiresAt);
}

async function compare({ collection }: Action, { record, expiresAt }: Copy): Promise<Present> {
  try {
    const stored = await collection.read(record.id);
    if (!stored) return "absent";
    const isEqual = isSameJson(fieldsIn(stored.text), record) && stored.expiresAt?.getTime() === expiresAt?.getTime();
    return isEqual ? "equal" : "different";
  } catch (error) {
    if (isDamaged(error)) return "damaged";
    throw error;
  }
}

function checkNotExpired({ record, expiresAt }: Copy): void {
  if (expiresAt === undefined || expiresAt.getTime() > Date.now()) return;
  throw new KvError("NOT_FOUND", `the backup's copy of ${quotedKey(record.id)} expired at ${expiresAt.toISOString()}`);
}

/** @throws KvError NOT_FOUND, UsageError */
async function copyOf(action: Action, id: string): Promise<Copy> {
  const { context, target, args } = action;
  const { key } = recordKey(scopeOf(rootOf(target.name), target.tenant), id);
  const saved = await search(action, hiddenPrefix(await context.grant()) + (target.prefix ?? "") + key);
  if (!saved) {
    const when = "at" in args.options ? " at that time; without --at, all its marks are searched" : "";
    throw new KvError("NOT_FOUND", `the backup has no record ${quotedKey(id)} of ${target.name}${when}`);
  }
  const { entry, mark } = saved;
  const record = fieldsIn(textOf(entry.value) ?? "");
  if (record["id"] !== id)
    throw new KvError("NOT_FOUND", `${quotedKey(id)} was no valid record at ${mark.at}; use --at with an earlier time`);
  const expiresAt = entry.expiresAt === undefined ? undefined : new Date(entry.expiresAt);
  return { record: record as PlainRecord, expiresAt, at: mark.at };
}

async function search({ context, args }: Action, key: string): Promise<SavedKey | undefined> {
  const { from = "", at } = args.options;
  const time = at === undefined ? undefined : parseRestoreTime(at, Date.now());
  if (time?.note !== undefined) context.warn(time.note);
  const onRead = (bytes: number): void => {
    throwIfCancelled(context);
    context.progress(`restore: searching the backup, read ${sizeText(bytes)}`);
  };
  const reader = new FolderReader(withHome(from), { keepsOpen: true, onRead });
  try {
    return await (time ? keyAt(reader, key, time.at) : lastSaved(reader, key));
  } finally {
    await reader.close();
  }
}
