// The memory of the requests that a port is running, for all of its connections together.
//
// Requests are slowed down before the memory budget has to refuse any. Large ones wait to be read
// (backpressure.ts), and while the small ones fill the port, a pipeline runs one at a time.
import { LARGE_REQUEST_BYTES } from "../../shared/net/backpressure.ts";
import { keysIn } from "./commands/data-command.ts";
import { BATCH } from "./replies.ts";
import { argsBytes } from "./resp.ts";
import type { Command } from "./session.ts";

/**
 * At most 8,192 operations, half of what the client library accepts. The other half is for the one
 * request that each connection may always run.
 */
const PIPELINED_BYTES_MAX = 16 * 1024 * 1024;
/** What the port and the client library keep for one operation in flight. */
const OPERATION_BYTES = 2 * 1024;

/** The estimated memory of a request, and what it counts as. */
export interface RequestCost {
  readonly bytes: number;
  /** A `blocking` one may never end, so no other request waits for its memory. */
  readonly kind: "small" | "large" | "blocking";
}

export function costOf(command: Command | undefined, args: readonly string[]): RequestCost {
  const ofArgs = argsBytes(args);
  const { keys, blocksOn } = command ?? {};
  const hasOneKey = keys === undefined || (typeof keys !== "function" && keys[0] === keys[1]);
  const count = hasOneKey ? 1 : Math.max(1, keysIn(args, keys).length);
  if (blocksOn !== undefined) return { bytes: ofArgs + count * OPERATION_BYTES, kind: "blocking" };
  const bytes = ofArgs + Math.min(count, BATCH) * OPERATION_BYTES;
  return { bytes, kind: ofArgs >= LARGE_REQUEST_BYTES ? "large" : "small" };
}

export class RunningRequests {
  largeBytes = 0;
  #smallBytes = 0;

  /** Whether a client has to wait for its running requests before it starts another. */
  get isFull(): boolean {
    return this.#smallBytes >= PIPELINED_BYTES_MAX;
  }

  began({ bytes, kind }: RequestCost): void {
    if (kind === "small") this.#smallBytes += bytes;
    else if (kind === "large") this.largeBytes += bytes;
  }

  ended({ bytes, kind }: RequestCost): void {
    this.began({ bytes: -bytes, kind });
  }
}
