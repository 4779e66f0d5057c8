// Lets tracing tools follow every operation, through a TracingChannel of Node.js with the name
// `holdfast:operation`.
//
// A span of OpenTelemetry takes the attributes as they are. Values are never published.

import { tracingChannel } from "node:diagnostics_channel";
import type { KvError } from "../errors.ts";
import { parseAddress } from "../net/sockets.ts";
import type { ClientMessage } from "./connection/wire.ts";

/** What subscribers get. All events of one operation have the same object. */
export interface TracedOperation {
  /** Named as in OpenTelemetry's semantic conventions for databases. */
  readonly attributes: {
    readonly "db.system.name": "holdfast";
    /** Such as `put`, `get`, `atomic` or `scan`. */
    readonly "db.operation.name": string;
    /** The number of checks and changes of an `atomic`, if there are several. */
    readonly "db.operation.batch.size"?: number;
    /** The leader, if it was known when the operation began. */
    readonly "server.address"?: string;
    readonly "server.port"?: number;
  };
  /** The whole key, if there is one. It is no attribute, because it may be personal data. */
  readonly key?: string;
  /** Why it has failed. Undefined before the end, and after a success. */
  readonly error?: KvError;
}

/** Types of Node.js differ in which of the two is the context. */
export const operations = tracingChannel<TracedOperation, TracedOperation>("holdfast:operation");

/** @param leader Its address */
export function traced(message: ClientMessage, leader: string | undefined): TracedOperation {
  const { host, port } = leader === undefined ? {} : parseAddress(leader);
  const size = message.op === "atomic" ? message.checks.length + message.changes.length : 1;
  return {
    attributes: {
      "db.system.name": "holdfast",
      "db.operation.name": message.op === "stats" ? "count" : message.op,
      ...(size > 1 && { "db.operation.batch.size": size }),
      ...(host !== undefined && { "server.address": host, "server.port": port }),
    },
    ...("key" in message && { key: message.key }),
    // Node.js stores the result here, which has the user's value.
    set result(_result: unknown) {},
  } as TracedOperation;
}
