// Decides whether a coordinator can enforce the bounds of a request's increments.
//
// Coordinators up to 0.2.0 ignore `min` silently. Those without `atomicBounds` refuse a bound in a
// transaction, and with it the other requests of the same line. So a client asks before it sends.

import { type AtomicChange, hasBounds } from "./atomic.ts";
import type { ClientHelloAnswer } from "./client-messages.ts";

/**
 * The `min` of a counter that must stay exact as a number. The client library sends it unasked, and
 * checks the result itself.
 */
export const SAFE_MIN = String(Number.MIN_SAFE_INTEGER);

interface Request {
  readonly op: string;
  readonly min?: string;
  /** The client library keeps the `min` of an increment here. */
  readonly more?: { readonly min?: string };
  readonly changes?: readonly AtomicChange[];
}

export function lacksBounds(
  request: object | undefined,
  { incrementRows, atomicBounds }: Pick<ClientHelloAnswer, "incrementRows" | "atomicBounds">,
): boolean {
  if (atomicBounds === true || request === undefined) return false;
  const { op, more, min = more?.min, changes = [] } = request as Request;
  if (op === "atomic") return changes.some(hasBounds);
  // No feature announces `min` itself. It is older than this one.
  return op === "increment" && incrementRows !== true && min !== undefined && min !== SAFE_MIN;
}
