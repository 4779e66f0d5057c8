// The answers that say where data is: `ring` for all slots, and `where` for one key.

import type { ClusterId, Incarnation } from "../../model/record.ts";
import type { Ok } from "../fields.ts";
import {
  about,
  COUNT,
  FLAG,
  KEY,
  list,
  NODE_ID,
  object,
  optional,
  type Schema,
  TEXT,
  type TypeOf,
  VERSION,
} from "./schema.ts";

export const RING = object({
  cluster: TEXT as Schema<ClusterId>,
  seed: COUNT,
  ballot: TEXT,
  epoch: COUNT,
  rf: COUNT,
  members: list(object({ id: NODE_ID, address: TEXT, incarnation: TEXT as Schema<Incarnation>, weight: COUNT })),
  slots: about(list(list(COUNT)), "4096 lists of indexes into members; the first is the preferred replica"),
});
export interface RingAnswer extends Ok, TypeOf<typeof RING> {}

const REPLICA = object({
  id: NODE_ID,
  address: TEXT,
  /** `ok`, or an error code. */
  status: TEXT,
  /** Absent if nothing was ever written. */
  version: optional(VERSION),
  tombstone: optional(FLAG),
  /** Hash of the value, 8 hexadecimal digits. */
  digest: optional(TEXT),
  inSync: optional(FLAG),
});

export const WHERE = object({ key: KEY, slot: COUNT, replicas: list(REPLICA) });
export interface WhereAnswer extends Ok, TypeOf<typeof WHERE> {}
