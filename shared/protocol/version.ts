// Protocol version negotiation. Each side's `hello` has the range of versions that it speaks, and
// they use the highest common one.
//
// - 1: no expiry
// - 2: values can expire, and compact lines (compact.ts) have a field for it
//
// A coordinator or node of version 1 would lose expiries, so it is refused. A client of version 1
// may connect. It gets no compact lines, and ignores the expiry in other answers.

import { KvError } from "../errors.ts";

type Versions = readonly [from: number, to: number];

export const PROTOCOL_VERSIONS = [2, 2] as const;
/** What clients may speak. */
export const CLIENT_VERSIONS = [1, 2] as const;

/**
 * The highest version that both sides speak.
 * @throws KvError UNSUPPORTED_PROTOCOL, which says which side to upgrade
 */
export function negotiate(peer: Versions, own: Versions = PROTOCOL_VERSIONS): number {
  const common = Math.min(peer[1], own[1]);
  if (common >= peer[0] && common >= own[0]) return common;
  const older = peer[1] < own[0] ? "the caller" : "this process";
  throw new KvError(
    "UNSUPPORTED_PROTOCOL",
    `caller speaks protocol ${peer[0]}–${peer[1]}, this process ${own[0]}–${own[1]}: upgrade ${older}`,
  );
}
