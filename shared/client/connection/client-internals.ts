// Lets the Redis port reach the connection of a `KvClient`, without a public method for it.
import type { LeaderFinder } from "./leader-finder.ts";

export interface ClientInternals {
  readonly finder: LeaderFinder;
  readonly timeoutMs: number;
}

/** For each client that `connect` has returned. */
export const CLIENT_INTERNALS = new WeakMap<object, ClientInternals>();
