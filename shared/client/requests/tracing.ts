// Publishes every operation on the Node.js TracingChannel `holdfast:operation`.
//
// The attributes can go into an OpenTelemetry span unchanged. Values are never published.

import { tracingChannel } from "node:diagnostics_channel";
import type { KvError } from "../../errors.ts";
import { parseAddress } from "../../model/address.ts";
import { isSocketAddress } from "../connection/store-sessions.ts";
import type { ClientMessage } from "../connection/wire.ts";

/** The context that subscribers receive. All events of one operation share the same object. */
export interface TracedOperation {
  /** Named as in OpenTelemetry's semantic conventions for databases. */
  readonly attributes: {
    readonly "db.system.name": "holdfast";
    /** Such as `put`, `get`, `atomic` or `scan`. */
    readonly "db.operation.name": string;
    /** The number of checks and changes of an `atomic`, if there are several. */
    readonly "db.operation.batch.size"?: number;
    /** The leader, if it was known when the operation began. An embedded store has none. */
    readonly "server.address"?: string;
    readonly "server.port"?: number;
  };
  /** The key with its prefix, if any. Not an attribute, because it may be personal data. */
  readonly key?: string;
  /** Set when the operation has failed. */
  readonly error?: KvError;
}

/** Versions of @types/node disagree on which type parameter is the context. */
export const operations = tracingChannel<TracedOperation, TracedOperation>("holdfast:operation");

/** @param leader Its address */
export function traced(message: ClientMessage, leader: string | undefined): TracedOperation {
  const { host, port } = leader === undefined || isSocketAddress(leader) ? {} : parseAddress(leader);
  const size = message.op === "atomic" ? message.checks.length + message.changes.length : 1;
  return {
    attributes: {
      "db.system.name": "holdfast",
      "db.operation.name":
        message.op === "stats" || message.op === "usage" || "count" in message ? "count" : message.op,
      ...(size > 1 && { "db.operation.batch.size": size }),
      ...(host !== undefined && { "server.address": host, "server.port": port }),
    },
    ...("key" in message && { key: message.key }),
    // Node.js would store the result here, which contains the user's value.
    set result(_result: unknown) {},
  } as TracedOperation;
}
