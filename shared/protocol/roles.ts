// Authorization of operators (boundary.ts has that of applications). There are two roles:
// `admin` may do everything, and `read` is read-only. The cluster's own processes are admins.
// net/auth.ts maps tokens to roles.
//
// Reads are on an allowlist, so a new message is for admins only by default.

import { ROW_FIELDS } from "./compact.ts";
import { OPERATION_NAMES, OPERATIONS } from "./operations.ts";

export const ROLES = ["read", "admin"] as const;
export type Role = (typeof ROLES)[number];

/** The port at which a message arrived. */
export type Port = "coordinator" | "node";

const READS: Readonly<Record<Port, ReadonlySet<unknown>>> = {
  coordinator: new Set(["plan", ...OPERATION_NAMES.filter((op) => OPERATIONS[op].access === "read")]),
  node: new Set(["ping", "stats", "read", "reads"]),
};

type Message = Readonly<Record<string, unknown>>;

/**
 * Whether `read` is enough for a message. Its fields have not been checked yet.
 *
 * On the coordinator's port a `batch` may only have gets. On a node's port it needs an admin,
 * because its epoch raises the fence (N2). So does a `hello` that names a leader.
 */
export function mayRead(port: Port, message: Message): boolean {
  const { op } = message;
  if (op === "hello") return message["leader"] === undefined && message["cluster"] === undefined;
  if (op === "batch" && port === "coordinator") return onlyGets(message);
  return READS[port].has(op);
}

/** A line that has both forms is not allowed either. The parser refuses it anyway. */
function onlyGets({ ops, rows }: Message): boolean {
  if (rows === undefined) return Array.isArray(ops) && ops.every((item: Message | null) => item?.["op"] === "get");
  return (
    ops === undefined &&
    Array.isArray(rows) &&
    rows.every((field, at) => at % ROW_FIELDS !== 2 || typeof field === "boolean")
  );
}
