// What the Redis port and the adapters need of a `KvClient`, and applications must not see.
import type { CloseGate } from "./close-gate.ts";
import type { LeaderFinder } from "../connection/leader-finder.ts";
import type { OperationRunner } from "./operation.ts";
import type { OwnedWatches } from "./owned-watches.ts";
import type { NamedQueues } from "./queues/limiter.ts";

export interface ClientInternals {
  readonly finder: LeaderFinder;
  readonly runner: OperationRunner;
  readonly gate: CloseGate;
  readonly queues: NamedQueues;
  readonly watches: OwnedWatches;
  readonly timeoutMs: number;
  /** Undefined if that is the default, which a takeover postpones (C22). */
  readonly explicitTimeoutMs: number | undefined;
  /** What the client adds to every key. It counts towards the size limit of keys. */
  readonly prefix: string;
}

/** By client. */
export const CLIENT_INTERNALS = new WeakMap<object, ClientInternals>();

/** Why a key of one client is not that key of the other, as far as is known. */
export function mismatchOf(...clients: [object | undefined, object | undefined]): "cluster" | "prefix" | undefined {
  const [one, other] = clients.map((client) => client && CLIENT_INTERNALS.get(client));
  if (!one || !other) return undefined;
  const [cluster, otherCluster] = [one.finder.cluster, other.finder.cluster];
  if (cluster && otherCluster && cluster !== otherCluster) return "cluster";
  return one.prefix === other.prefix ? undefined : "prefix";
}
