// Dirty flags for the slots in which a node may have missed writes, so that anti-entropy.ts repairs
// those first. A hint is one byte per node and slot. Unlike hinted handoff, it stores no writes.
//
//   - MISSED: a write was not confirmed by the node.
//   - UNCHECKED: nothing is known, because this leader has not compared the slot yet.
//
// A wrong hint costs one comparison and no data. For each node there is also the lowest version
// that it missed, and repair begins there.

import type { ClusterState } from "../../../shared/model/cluster-state.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { compare, type NodeId, type Version } from "../../../shared/model/record.ts";

const CLEAR = 0;
const UNCHECKED = 1;
const MISSED = 2;

type Hint = typeof CLEAR | typeof UNCHECKED | typeof MISSED;

interface ReplicaLag {
  /** Slots in which it missed a write. */
  readonly missed: number;
  /** Other slots that this leader has not compared yet. */
  readonly unchecked: number;
  /** When it fell behind. Undefined if it has everything. */
  readonly since: number | undefined;
}

const IN_SYNC: ReplicaLag = { missed: 0, unchecked: 0, since: undefined };

export class Hints {
  readonly #now: () => number;
  readonly #nodes = new Map<NodeId, NodeHints>();

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Marks all slots of a node as unchecked, or those of all nodes when a leadership begins. */
  markUnchecked({ slots }: ClusterState, node?: NodeId): void {
    for (const [slot, { members }] of slots.entries()) {
      for (const id of members) if (node === undefined || id === node) this.#raise(id, slot, UNCHECKED);
    }
  }

  /** This runs for every write that a node did not confirm, so it has to be cheap. */
  recordMissed(node: NodeId, slot: number, version: Version): void {
    const known = this.#raise(node, slot, MISSED);
    if (!known.firstMissed || compare(version, known.firstMissed) < 0) known.firstMissed = version;
  }

  /**
   * The slot is about to be compared.
   * @returns the first version that the node may have missed. Undefined if that is not known
   */
  take(node: NodeId, slot: number): Version | undefined {
    const known = this.#nodes.get(node);
    if (!known || known.bySlot[slot] === CLEAR) return undefined;
    known.taken.add(slot);
    return known.bySlot[slot] === MISSED ? known.firstMissed : undefined;
  }

  /** The slot is in sync, apart from writes that were missed since `take`. */
  clear(node: NodeId, slot: number): void {
    this.#replace(node, slot, CLEAR);
  }

  /** What was known to be missing is repaired. The slot has to be compared once more. */
  recheck(node: NodeId, slot: number): void {
    this.#replace(node, slot, UNCHECKED);
  }

  /** The slot was not compared. If it had no hint, it gets one. */
  putBack(node: NodeId, slot: number): void {
    this.#raise(node, slot, UNCHECKED);
  }

  #replace(node: NodeId, slot: number, hint: Hint): void {
    const known = this.#nodes.get(node);
    if (known?.taken.has(slot) === true) this.#set(known, slot, hint);
  }

  /**
   * Up to `limit` slots with a hint for which `ready` holds, first those with missed writes. The
   * next call continues after them, because some may fail each time.
   */
  hintedSlots(node: NodeId, limit: number, ready: (slot: number) => boolean): number[] {
    const known = this.#nodes.get(node);
    if (!known || known.since === undefined) return [];
    const found: number[] = [];
    for (const wanted of [MISSED, UNCHECKED] as const) {
      if (known.counts[wanted] === 0) continue;
      const next: number = known.next;
      for (let step = 0; step < SLOTS && found.length < limit; step++) {
        const slot = (next + step) % SLOTS;
        if (known.bySlot[slot] !== wanted || known.taken.has(slot) || !ready(slot)) continue;
        found.push(slot);
        known.next = slot + 1;
      }
    }
    return found;
  }

  lag(node: NodeId): ReplicaLag {
    const known = this.#nodes.get(node);
    if (!known) return IN_SYNC;
    return { missed: known.counts[MISSED], unchecked: known.counts[UNCHECKED], since: known.since };
  }

  /** Whether the node may lack something that others have. */
  has(node: NodeId, slot: number): boolean {
    return (this.#nodes.get(node)?.bySlot[slot] ?? CLEAR) !== CLEAR;
  }

  /** Slots without any hint: as far as is known, their members are equal. */
  get slotsInSync(): number {
    const behind = [...this.#nodes.values()].filter(({ since }) => since !== undefined);
    let count = 0;
    for (let slot = 0; slot < SLOTS; slot++) if (behind.every(({ bySlot }) => bySlot[slot] === CLEAR)) count++;
    return count;
  }

  /** Drops the hints of slots that a node no longer has. */
  onStateChange(state: ClusterState): void {
    for (const [id, known] of this.#nodes) {
      if (!state.members.some((member) => member.id === id)) this.#nodes.delete(id);
      else if (known.since !== undefined) this.#clearMovedSlots(id, known, state);
    }
  }

  #clearMovedSlots(id: NodeId, known: NodeHints, { slots }: ClusterState): void {
    known.bySlot.forEach((hint, slot) => {
      if (hint !== CLEAR && slots[slot]?.members.includes(id) !== true) this.#set(known, slot, CLEAR);
    });
  }

  #raise(node: NodeId, slot: number, hint: Hint): NodeHints {
    let known = this.#nodes.get(node);
    if (!known) this.#nodes.set(node, (known = noHints()));
    const before = known.bySlot[slot] as Hint;
    this.#set(known, slot, before > hint ? before : hint);
    return known;
  }

  #set(known: NodeHints, slot: number, hint: Hint): void {
    known.taken.delete(slot);
    known.counts[known.bySlot[slot] as Hint]--;
    known.counts[hint]++;
    known.bySlot[slot] = hint;
    if (known.counts[CLEAR] < SLOTS) {
      known.since ??= this.#now();
      return;
    }
    known.since = undefined;
    known.firstMissed = undefined;
  }
}

interface NodeHints {
  readonly bySlot: Uint8Array;
  /** How many slots have each hint. */
  readonly counts: [clear: number, unchecked: number, missed: number];
  /** Slots with a hint that are being compared, and that were not missed again since. */
  readonly taken: Set<number>;
  /** Where `hintedSlots` resumes. */
  next: number;
  since: number | undefined;
  /** The lowest version that the node missed since it last had everything. */
  firstMissed: Version | undefined;
}

function noHints(): NodeHints {
  const bySlot = new Uint8Array(SLOTS);
  return { bySlot, counts: [SLOTS, 0, 0], taken: new Set(), next: 0, since: undefined, firstMissed: undefined };
}
