// Reads the rounds of one estimate (estimate.ts) from the storage nodes.
//
// One replica of each slot is enough, so the nodes share the work. The one that agrees with most
// others about the slot's size is preferred: it has missed no acknowledged write, unless those
// cancel out. A node that fails, or has lost the slot in a rebalance, is replaced by another at the
// key where it stopped.

import { KvError } from "../../../shared/errors.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Cursor } from "../../../shared/protocol/node-messages.ts";
import type { MeasureResult } from "../../../shared/protocol/usage-messages.ts";
import type { Size } from "../../../shared/protocol/answers/usage.ts";
import { all, type Coroutine, run, sleep, wait } from "../coroutine.ts";
import { askNodes, sizesIn, slotSizes } from "../rebalance/slot-sizes.ts";
import type { Peer } from "../replicas/peers.ts";
import type { Epoch } from "../epoch.ts";
import type { Slot } from "../sequencer/slot.ts";
import { pauseAfter } from "../sequencer/throttle.ts";
import { Estimate } from "./estimate.ts";

const PAGE_TIMEOUT_MS = 2_000;
/** How often, and how long, a measurement waits for slots that no replica serves. */
const WAITS_MAX = 10;
const WAIT_MS = 100;

export interface Pace {
  readonly deadline: number;
  /** After this time, a rough estimate is better than none. */
  readonly lateAt: number;
  /** Whether to leave the nodes most of their time. */
  readonly isBackground: () => boolean;
}

export class Measurement {
  /** Slots whose keys are missing in an estimate, because no replica has answered. */
  readonly unread = new Set<number>();
  readonly #epoch: Epoch;
  readonly #pace: Pace;
  #sizes: readonly Size[] = [];
  /** The sizes of each node's slots. Empty ones are left out. */
  #reported: ReadonlyMap<NodeId, ReadonlyMap<number, Size> | undefined> = new Map();
  /** Nodes that have failed. They are asked again only if no other has the slot. */
  readonly #avoided = new Set<NodeId>();
  #waits = 0;
  #error: KvError | undefined;

  constructor(epoch: Epoch, pace: Pace) {
    this.#epoch = epoch;
    this.#pace = pace;
  }

  *estimate(prefix: string, limit: number): Coroutine<Estimate | KvError> {
    if (this.#sizes.length === 0) yield* this.#askSizes();
    const estimate = new Estimate(this.#sizes, limit);
    while (!this.#hasEnded()) {
      const round = estimate.nextRound(this.#epoch.timers.now >= this.#pace.lateAt);
      if (!round) return estimate;
      yield* this.#read({ estimate, prefix, limit, skipped: round.skipped }, round.slots, undefined);
      estimate.endRound();
    }
    return this.#error as KvError;
  }

  *#askSizes(): Coroutine<void> {
    const { slots, peers } = this.#epoch;
    const serving = ({ slot, members }: Slot): NodeId[] => members.filter((id) => peers.get(id)?.confirmed[slot] === 1);
    const before = slots.map((slot) => serving(slot).join());
    const answers = yield* askNodes(this.#epoch, true);
    const { sizeOf } = slotSizes(this.#epoch, answers);
    this.#reported = new Map([...answers].map(([id, answer]) => [id, sizesIn(answer)]));
    // A slot of unknown size is not empty. Its replicas may be back when it is measured.
    this.#sizes = slots.map((slot, number) => {
      const nodes = serving(slot);
      // A node that has got the slot meanwhile may have answered without it.
      const isKnown = nodes.join() === before[number] && nodes.some((id) => this.#reported.get(id) !== undefined);
      return isKnown ? sizeOf(number) : { keys: 1, bytes: 1 };
    });
  }

  #hasEnded(): boolean {
    if (!this.#epoch.active())
      this.#error ??= new KvError("NOT_LEADER", "this coordinator is no longer the leader; try again");
    if (this.#epoch.timers.now >= this.#pace.deadline)
      this.#error ??= new KvError("TIMEOUT", "there was too much to measure in time; try a longer prefix");
    return this.#error !== undefined;
  }

  /** @param after Where the first slot continues. */
  *#read(job: Job, slots: readonly number[], after: Cursor | undefined): Coroutine<void> {
    const shares = new Map<Peer, number[]>();
    const stranded: number[] = [];
    for (const slot of slots) {
      const peer = this.#readerOf(slot, shares);
      if (peer) shares.set(peer, shares.get(peer) ?? []);
      (peer ? (shares.get(peer) as number[]) : stranded).push(slot);
    }
    yield* wait(all([...shares].map(([peer, share]) => run(this.#readAt(peer, job, share, after)))));
    if (stranded.length === 0 || this.#hasEnded()) return;
    if (this.#waits++ < WAITS_MAX) {
      yield* wait(sleep(this.#epoch.timers, WAIT_MS));
      for (const id of this.#avoided) if (this.#epoch.peers.get(id)?.up === true) this.#avoided.delete(id);
      yield* this.#read(job, stranded, after);
    } else for (const slot of stranded) this.unread.add(slot);
  }

  #readerOf(slot: number, shares: ReadonlyMap<Peer, readonly number[]>): Peer | undefined {
    const { peers, hints } = this.#epoch;
    const usable = this.#epoch.slot(slot).members.flatMap((id) => {
      const peer = peers.get(id);
      const isUsable = peer?.up === true && peer.confirmed[slot] === 1;
      return isUsable && !this.#avoided.has(id) ? [peer] : [];
    });
    const sizes = usable.map(({ id }) => this.#reported.get(id)?.get(slot));
    const ranks = usable.map((peer, index) => {
      const own = sizes[index];
      const differing = sizes.filter((size) => size?.keys !== own?.keys || size?.bytes !== own?.bytes).length;
      const doubts = 2 * differing + Number(hints.has(peer.id, slot));
      return doubts * this.#sizes.length + (shares.get(peer)?.length ?? 0);
    });
    return usable[ranks.indexOf(Math.min(...ranks))];
  }

  *#readAt(peer: Peer, job: Job, share: readonly number[], start: Cursor | undefined): Coroutine<void> {
    const { estimate, ...fields } = job;
    const { timers } = this.#epoch;
    let [slots, after] = [share, start];
    while (slots.length > 0 && !this.#hasEnded()) {
      const sentAt = timers.now;
      const request = { op: "measure", ...fields, slots, time: this.#epoch.time(), ...(after && { after }) };
      const answer = yield* wait(peer.call(request, PAGE_TIMEOUT_MS));
      if (answer["status"] !== "ok") {
        this.#avoided.add(peer.id);
        return yield* this.#read(job, slots, after);
      }
      const page = answer as typeof answer & MeasureResult;
      estimate.add(page);
      slots = slots.slice(page.finished);
      after = page.after === undefined ? undefined : { slot: slots[0] as number, key: page.after };
      if (this.#pace.isBackground()) yield* wait(sleep(timers, pauseAfter(timers.now - sentAt)));
    }
  }
}

interface Job {
  readonly estimate: Estimate;
  readonly prefix: string;
  readonly limit: number;
  readonly skipped: readonly string[];
}
