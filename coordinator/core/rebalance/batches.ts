// Splits the moves of an operation into batches, and decides which of them run concurrently.
//
// A route is the node that sends a slot, with the nodes that receive it. Each route runs one batch
// at a time, and each node takes part in a few routes at a time. So a larger cluster copies faster,
// and a slow or failing route delays only its own slots. Routes with little data share a batch,
// because every batch costs a change of the cluster state.
//
// The slots of a slow node come last. Cutovers are serial, and each of theirs waits for that node.

import { majority } from "../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";
import type { Work } from "../work.ts";
import { nextBatch } from "./change.ts";
import { sourcesOf } from "./precopy.ts";
import type { Retries } from "./retries.ts";
import type { SlotSize } from "./slot-sizes.ts";
import { isUrgent, type Move } from "./steps.ts";

/** Batches that a node sends, and that it receives. Their pages stay below NODE_PENDING_WRITES_MAX. */
const NODE_BATCHES_MAX = 4;
/** Routes share a batch while they have so few keys together. */
const SHARED_KEYS_MAX = 10_000;
/** If so many batches of a route fail one after the other, the rest probably would, too. */
const FAILURES_MAX = 3;

interface Route {
  /** Such as `from A` and `to B`. Empty for the slots that only lose members. */
  readonly ends: readonly string[];
  /** Whether a slow node holds or receives its slots. */
  readonly isSlow: boolean;
  /** The moves that no batch has taken. */
  left: Move[];
  isRunning: boolean;
  failures: number;
}

export interface Batch {
  readonly moves: readonly Move[];
  readonly routes: readonly Route[];
}

/** Tries each move once. */
export class Batches {
  readonly #epoch: Epoch;
  readonly #sizeOf: (slot: number) => SlotSize;
  readonly #retries: Retries;
  readonly #routes: readonly Route[];
  /** Running batches, by the ends of their routes. */
  readonly #running = new Map<string, number>();

  constructor(epoch: Epoch, routes: readonly Route[], sizeOf: (slot: number) => SlotSize, retries: Retries) {
    this.#epoch = epoch;
    this.#sizeOf = sizeOf;
    this.#retries = retries;
    this.#routes = routes;
  }

  /** Whether some moves have not begun. */
  get hasMore(): boolean {
    return this.#routes.some(({ left }) => left.length > 0);
  }

  /**
   * A batch that may begin now, if there is one.
   * @param isFirst See `nextBatch`.
   */
  next(isFirst: boolean): Batch | undefined {
    const candidates = this.#nextRoutes();
    const mayMove = this.#retries.next(this.#retries.order(candidates.flatMap(({ left }) => left)));
    const moves = nextBatch(mayMove, this.#sizeOf, isFirst && !isUrgent(this.#epoch, mayMove));
    if (moves.length === 0) return undefined;
    const taken = new Set(moves);
    const routes = candidates.filter(({ left }) => left.some((move) => taken.has(move)));
    for (const route of routes) route.left = route.left.filter((move) => !taken.has(move));
    this.#setRunning(routes, true);
    return { moves, routes };
  }

  ended({ moves, routes }: Batch, hasMoved: boolean): void {
    this.#retries.record(moves, hasMoved);
    for (const route of routes) route.failures = hasMoved ? 0 : route.failures + 1;
    this.#setRunning(routes, false);
  }

  #setRunning(routes: readonly Route[], isRunning: boolean): void {
    for (const route of routes) route.isRunning = isRunning;
    for (const end of new Set(routes.flatMap(({ ends }) => ends)))
      this.#running.set(end, (this.#running.get(end) ?? 0) + (isRunning ? 1 : -1));
  }

  /** The free route whose nodes are least busy. If it has little data, also others like it. */
  #nextRoutes(): Route[] {
    const busy = ({ ends }: Route): number => Math.max(0, ...ends.map((end) => this.#running.get(end) ?? 0));
    const open = this.#routes.filter(
      ({ isRunning, left, failures }) => isRunning || (left.length > 0 && failures < FAILURES_MAX),
    );
    const fast = open.filter(({ isSlow }) => !isSlow);
    const free = (fast.length > 0 ? fast : open).filter((route) => !route.isRunning && busy(route) < NODE_BATCHES_MAX);
    const chosen: Route[] = [];
    let keys = 0;
    for (const route of free.sort((one, other) => busy(one) - busy(other))) {
      const own = route.left.reduce((sum, { slot }) => sum + this.#sizeOf(slot).keys, 0);
      if (chosen.length > 0 && keys + own > SHARED_KEYS_MAX) continue;
      chosen.push(route);
      keys += own;
      if (keys > SHARED_KEYS_MAX) break;
    }
    return chosen;
  }
}

/** Gives each slot the source that has least to send, but not one that has just failed with it. */
export function* planRoutes(
  epoch: Epoch,
  moves: readonly Move[],
  sizeOf: (slot: number) => SlotSize,
  retries: Retries,
): Work<Route[]> {
  const routes = new Map<string, Route>();
  const sent = new Map<NodeId, number>();
  const up = epoch.peers.all().filter((peer) => peer.up);
  const slow = up.filter((peer) => peer.isSlowerThan(up, majority(up.length), epoch.timers.now));
  for (const move of moves) {
    const { slot } = move;
    const { members } = epoch.slot(slot);
    const targets = move.members.filter((id) => !members.includes(id)).sort();
    const failed = retries.failedSource(slot);
    const cost = (id: NodeId): number => (id === failed ? Number.MAX_VALUE : (sent.get(id) ?? 0));
    const sources = targets.length > 0 ? sourcesOf(epoch, slot, members) : [];
    const [source] = sources.sort((one, other) => cost(one) - cost(other));
    if (source !== undefined) sent.set(source, (sent.get(source) ?? 0) + targets.length * sizeOf(slot).keys);
    const ends = [...(source === undefined ? [] : [`from ${source}`]), ...targets.map((id) => `to ${id}`)];
    const isSlow = slow.some(({ id }) => members.includes(id) || targets.includes(id));
    const name = [...ends, isSlow].join();
    const route = routes.get(name) ?? { ends, isSlow, left: [], isRunning: false, failures: 0 };
    routes.set(name, route);
    route.left.push({ ...move, source });
    yield 1;
  }
  return [...routes.values()];
}
