// The only code that decides by the text of a server's error. Servers up to 0.6.0 send no `reason`,
// so their message stands in for it. These texts are those of the releases, and never change.

import type { ErrorCode, KvError } from "../errors.ts";

/** Each pattern is anchored, because a message may quote a key. */
const REASONS: Partial<Readonly<Record<ErrorCode, readonly (readonly [reason: string, message: RegExp])[]>>> = {
  NOT_A_NUMBER: [["overflow", /" would leave the range of 64-bit integers; nothing was changed$/]],
  UNAUTHORIZED: [
    ["no-token", /^this cluster requires a token/],
    ["wrong-token", /^the token does not belong to this cluster/],
  ],
};

/** Adds the `reason` that a newer server would have sent. */
export function withOldReason(code: ErrorCode, message: string, details: KvError["details"]): KvError["details"] {
  const found = REASONS[code]?.find(([, pattern]) => pattern.test(message));
  return found ? { reason: found[0], ...details } : details;
}
