// What the Redis port and the adapters need of a `KvClient`, and applications must not see.
import type { LeaderFinder } from "./leader-finder.ts";

export interface ClientInternals {
  readonly finder: LeaderFinder;
  readonly timeoutMs: number;
  /** What the client adds to every key. It counts towards the size limit of keys. */
  readonly prefix: string;
}

/** By client. */
export const CLIENT_INTERNALS = new WeakMap<object, ClientInternals>();
