// put, del, expire and persist of a record's key. Each becomes a transaction that also changes the
// record's index entries, and gets the answer that the leader would give to the plain request.
import type { KvClient } from "../../../shared/client/client.ts";
import { textOf as storedText } from "../../../shared/client/collections/store/views.ts";
import type { Entry } from "../../../shared/client/values/entry.ts";
import type { CommitOptions } from "../../../shared/client/values/options.ts";
import { KvError } from "../../../shared/errors.ts";
import { textOf } from "../../../shared/model/value.ts";
import { quotedKey } from "../../../shared/text.ts";
import { cascadeWarning } from "../../records/cascades.ts";
import { ownerOf, putRecordText } from "../../records/owner.ts";
import type { KeyAnswer, RecordWrite, ShellContext } from "../command.ts";

/** @throws KvError CONDITION_FAILED, NOT_FOUND, BAD_REQUEST */
export async function writeRecordByKey(
  context: ShellContext,
  write: RecordWrite,
  kv: KvClient,
  limits: CommitOptions,
): Promise<KeyAnswer> {
  const owner = await ownerOf(kv, write.key, limits);
  if (owner?.at.kind !== "record")
    throw new KvError("CONDITION_FAILED", `the collection of ${quotedKey(write.key)} has just been deleted`);
  const { client, ownKey, collection } = owner;
  const { id, name } = owner.at;
  const text = await client.transaction(async (tx) => {
    const entry = await tx.get(ownKey);
    if (write.op !== "expire") checkCondition(write, entry);
    const after = textAfter(write, entry);
    if (after === undefined) await collection.records.delete(id, { tx });
    else await putRecordText(owner, tx, { id, text: after, expiry: lifetimeOf(write) });
    return after;
  }, limits);
  if (text === undefined) {
    const warning = cascadeWarning(name);
    if (warning !== undefined) context.warn(`Warning: ${warning}`);
    return { status: "ok", found: true };
  }
  // A transaction does not return its version. The write is committed, whatever this read finds.
  const stored = await collection.read(id).catch(() => undefined);
  return { status: "ok", ...(stored?.text === text && { version: stored.version }) };
}

/** Undefined deletes the record. @throws KvError NOT_FOUND */
function textAfter(write: RecordWrite, entry: Entry | null): string | undefined {
  if (write.op === "put") return textOf(write.value) ?? "";
  if (!entry) throw new KvError("NOT_FOUND", `key not found: ${quotedKey(write.key)}`);
  return write.op === "expire" ? storedText(entry) : undefined;
}

function lifetimeOf(write: RecordWrite): { readonly ttlMs?: number } {
  return "ttlMs" in write && typeof write.ttlMs === "number" ? { ttlMs: write.ttlMs } : {};
}

function checkCondition(
  { key, ifAbsent, ifVersion }: { readonly key: string; readonly ifAbsent?: boolean; readonly ifVersion?: string },
  entry: Entry | null,
): void {
  const expected = ifAbsent === true ? null : ifVersion;
  const version = entry?.version ?? null;
  if (expected === undefined || expected === version) return;
  const state = (of: string | null): string => (of === null ? "absent" : `at version ${of}`);
  const text = `expected ${quotedKey(key)} to be ${state(expected)}, but it is ${state(version)}; nothing was changed`;
  throw new KvError("CONDITION_FAILED", text, { key, version });
}
