// The answer to `slowlog`: the operations that took at least 100 ms.

import { type ErrorCode, ERRORS } from "../../errors.ts";
import type { Ok } from "../fields.ts";
import { DATA_NAMES, LEVELS } from "../operations.ts";
import { about, choice, list, MS, NODE_ID, object, optional, TEXT, type TypeOf, type ValuesOf } from "./schema.ts";

/** Who is on a connection. */
const CALLER = {
  app: optional(TEXT, "the application whose token the client has"),
  token: optional(TEXT, "the name of that token"),
  name: optional(TEXT, "the name that the client has given itself"),
};
export interface CallerFields extends ValuesOf<typeof CALLER> {}

const SLOW_OPERATION = object({
  op: choice(...DATA_NAMES, "atomic", "scan"),
  key: about(TEXT, "of a transaction: the first one; of a scan: its prefix, which may be empty"),
  level: choice(...LEVELS),
  result: choice("ok", ...(Object.keys(ERRORS) as ErrorCode[])),
  agoMs: about(MS, "how long ago it was answered"),
  totalMs: about(MS, "time from the request to the answer"),
  // The next three are absent if unknown.
  queuedMs: optional(
    MS,
    "time before it was sent to replicas: it waited for earlier writes of its keys, for other scans, or for its slot to move",
  ),
  replicasMs: optional(MS, "time until enough replicas had answered"),
  slowest: optional(list(NODE_ID), "nodes that answered last"),
  ...CALLER,
});
export interface SlowOperation extends TypeOf<typeof SLOW_OPERATION> {}

/** The latest 128 that this leader answered, newest first. */
export const SLOW_LOG = object({ operations: list(SLOW_OPERATION) });
export interface SlowlogAnswer extends Ok, TypeOf<typeof SLOW_LOG> {}
