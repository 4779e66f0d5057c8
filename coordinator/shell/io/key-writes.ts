// Decides how a command writes a key that its user has named, so that no collection gets wrong
// indexes. A record is written with its entries, and the collection's other keys are refused.
//
// A damaged key is the exception: it cannot be read, so it is replaced or deleted directly. Then
// the collection is repaired, as after a bulk command (raw-writes.ts).
import { isDamaged, withOutcome } from "../../../shared/errors.ts";
import { quotedKey } from "../../../shared/text.ts";
import { type CollectionKey, collectionKeyOf, wholeRoot } from "../../records/keys.ts";
import type { KeyAnswer, KeyWrite, RecordWrite, ShellContext } from "../command.ts";
import { UsageError } from "../failure.ts";
import { quoteWord } from "../words.ts";
import type { RawWrites, Read } from "./raw-writes.ts";
import { commandFor } from "../records/action.ts";

interface Access {
  readonly read: Read;
  readonly rawWrites: RawWrites;
  readonly writeRecord: (write: RecordWrite) => Promise<KeyAnswer>;
}

/** See `ShellContext.prepareWrite`. */
export async function prepareWrite(
  write: KeyWrite,
  context: ShellContext,
  access: Access,
): Promise<() => Promise<KeyAnswer>> {
  try {
    if (write.op !== "atomic") return await writerOf(write, context, access);
    for (const { key } of write.changes ?? []) {
      const at = collectionKeyOf(key);
      if (at && (await access.rawWrites.hasDefinition(at)))
        throw refusal(key, at, "cannot be part of atomic", "use put or del by itself");
    }
    return () => context.call(write);
  } catch (error) {
    throw withOutcome(error, "failed"); // it has only read
  }
}

async function writerOf(
  write: Exclude<KeyWrite, { op: "atomic" }>,
  context: ShellContext,
  access: Access,
): Promise<() => Promise<KeyAnswer>> {
  const { rawWrites, writeRecord } = access;
  const at = collectionKeyOf(write.key);
  if (!at) return () => context.call(write);
  if (await isDamagedKey(write.key, access.read))
    return async () =>
      write.op === "delete"
        ? { ...(await context.call({ ...write, found: false })), found: true }
        : await context.call(write);
  if (!(await rawWrites.hasDefinition(at))) return () => context.call(write);
  if (at.kind !== "record" || write.op === "increment" || write.op === "append") {
    const id = at.kind === "record" ? at.id : "";
    throw refusal(write.key, at, "has to stay JSON", `use put, or ${commandFor(at, "update", id, "<json>")}`);
  }
  if ("consistency" in write && write.consistency === "all")
    throw refusal(write.key, at, "is written in a transaction", "use the level quorum");
  return () => writeRecord(write);
}

async function isDamagedKey(key: string, read: Read): Promise<boolean> {
  try {
    await read(key);
    return false;
  } catch (error) {
    if (isDamaged(error)) return true;
    throw error;
  }
}

/** @param reason Like the advice, only for a record. */
function refusal(key: string, at: CollectionKey, reason: string, advice: string): UsageError {
  const is = (what: string): string => `${quotedKey(key)} is ${what} of the collection ${at.prefix}${at.name}`;
  switch (at.kind) {
    case "record":
      return new UsageError(`${is("a record")}, and ${reason}`, { hint: advice });
    case "entry":
      return new UsageError(is("an index entry"), {
        hint: `change its record instead, or mend the indexes with ${commandFor(at, "repair")}`,
      });
    case "definition":
      return new UsageError(is("a part of the definition"), {
        hint: `prepare() changes it. To delete the collection with all records: del --prefix ${quoteWord(wholeRoot(at))}`,
      });
  }
}
