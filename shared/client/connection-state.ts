// What a client owns. `open` and `connect` make one `ConnectionState`. The clients that `prefix`
// derives share it, because an application may call `prefix` and `collection` for each request.
//
// The layers below cannot import this file. Each declares the fields that it needs, as
// `ClientInternals` and `QueryHost` do. Two parts keep their state in WeakMaps, by `finder`:
//
//   connection/watch-hub.ts   the connection of all watches. A backup has watches, but no client
//   collections/              shared-commits.ts, loops.ts and shared-feed.ts. They only get
//                             `ClientInternals`, whose layer cannot name their types

import { DEADLINE_MS_DEFAULT } from "../limits.ts";
import type { LeaderFinder } from "./connection/leader-finder.ts";
import type { CutFeed } from "./live-query/cut-feed.ts";
import { RunStarts } from "./live-query/starts.ts";
import { LockWaiters } from "./locks/lock-waiters.ts";
import type { CloseGate } from "./requests/close-gate.ts";
import { OperationRunner } from "./requests/operation.ts";
import { NamedQueues } from "./requests/queues/limiter.ts";
import { streamStoreOf } from "./streams/root-store.ts";
import type { StreamClient } from "./streams/store.ts";
import { Streams } from "./streams/streams.ts";
import { WatchBudget } from "./watches/watch-budget.ts";

export interface ConnectionState {
  /** Has the session with the leader. */
  readonly finder: LeaderFinder;
  /** Has the running operations, and the sessions with storage nodes. */
  readonly runner: OperationRunner;
  readonly gate: CloseGate;
  readonly timeoutMs: number;
  readonly explicitTimeoutMs: number | undefined;
  /** For the writes of collections, and the reads of live lists and live queries. */
  readonly queues: NamedQueues;
  readonly lockWaiters: LockWaiters;
  readonly streams: Streams;
  readonly watchBudget: WatchBudget;
  /** The watches of live queries. */
  readonly cutFeeds: Map<string, CutFeed>;
  readonly runStarts: RunStarts;
}

/** @param root The client that will own it, and `prefix` its hidden prefix. */
export function newConnectionState(
  finder: LeaderFinder,
  root: StreamClient,
  prefix: string,
  explicitTimeoutMs: number | undefined,
): ConnectionState {
  const timeoutMs = explicitTimeoutMs ?? DEADLINE_MS_DEFAULT;
  const runner = new OperationRunner(finder, explicitTimeoutMs);
  const forRequests = { finder, runner, gate: runner.gate, timeoutMs, explicitTimeoutMs };
  finder.takeover.isAwaitedByWatches = explicitTimeoutMs === undefined;
  return {
    ...forRequests,
    queues: new NamedQueues(),
    lockWaiters: new LockWaiters(finder, timeoutMs),
    streams: new Streams(streamStoreOf(root, { ...forRequests, prefix }), prefix),
    watchBudget: new WatchBudget(),
    cutFeeds: new Map(),
    runStarts: new RunStarts(),
  };
}
