// What the holder of a token may do. There are two roles: `admin` may do everything, `read` may
// only look. The processes of a cluster are admins. net/auth.ts knows which token has which role.
//
// Reading has to be allowed explicitly, so a new message is for admins only.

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
