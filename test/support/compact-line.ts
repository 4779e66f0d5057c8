// Converts messages to their compact form (shared/protocol/compact.ts). Real processes do this
// while they write the text of a line. The simulator sends objects and no text, so it needs its own
// conversion.
import { compactForm, receiptFields } from "../../shared/protocol/compact.ts";
import type { BatchRequest, ReadOp, WriteOp } from "../../shared/protocol/node-messages.ts";

/** A message of a coordinator to a node, in the form in which the node gets it. */
export function asSent(message: object): object {
  const { op, ops, ...rest } = message as Omit<BatchRequest, "op"> & { readonly op: string };
  if (op !== "batch" || !Array.isArray(ops)) return message;
  const form = compactForm(ops, rest.epoch);
  if (form === undefined) return message;
  const fields =
    form === "reads"
      ? ops.flatMap((item) => readFields(item as ReadOp))
      : ops.flatMap((item) => writeFields(item as WriteOp));
  const receipts = form === "writes" && receiptFields(ops);
  return { op, ...rest, [form]: fields, ...(receipts && { receipts }) };
}

function readFields({ slot, stamp, key, versionOnly }: ReadOp): unknown[] {
  return [slot, ...stamp, key, versionOnly === true ? 1 : 0];
}

function writeFields({ slot, stamp, version, key, value, operation, expiresAt }: WriteOp): unknown[] {
  return [slot, ...stamp, version[1], key, value, operation ?? "", (expiresAt as number | undefined) ?? 0];
}

/** A request of a client, in the compact form if it has one. */
export function asRequested(request: Fields): Fields {
  const { id, op, key, value, by, operation, timeoutMs, consistency, ttlMs, ...more } = request;
  const hasMore = Object.values(more).some((field) => field !== undefined);
  const hasRow = op === "put" || op === "get" || op === "increment";
  if (hasMore || !hasRow || (consistency ?? "quorum") !== "quorum") return request;
  const given = op === "increment" ? [by ?? "1"] : value;
  const row = op === "get" ? [id, key, false, "", 0] : [id, key, given, operation ?? "", ttlMs ?? 0];
  return { id, op: "batch", timeoutMs, rows: row };
}

type Fields = Readonly<Record<string, unknown>>;
