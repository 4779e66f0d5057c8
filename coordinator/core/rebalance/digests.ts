// Asks nodes for the digests of slots. Equal digests mean equal contents.
//
// A node keeps the digest of each slot and only adds what has changed since it was last asked, at
// some microseconds a key. That work blocks the node's clients. So `refreshDigests` asks before the
// slots are held, in groups of limited size, and with pauses while clients are active. Then the
// answers for `PendingDigests` come at once.

import { all, type Coroutine, type Future, wait } from "../coroutine.ts";
import { type Digest, digestEqual } from "../../../shared/model/hash.ts";
import type { DigestResult, OpResult } from "../../../shared/protocol/node-messages.ts";
import type { NodeId, Stamp, Version } from "../../../shared/model/record.ts";
import type { Pacer } from "./pace.ts";
import type { Epoch } from "../epoch.ts";
import { hasParts, type Holder, readParts } from "../replicas/range-digests.ts";
import { Abort, checkActive, describeRefusal, type Migration } from "./steps.ts";

/** About how many keys a node adds to its digests for one group: a few milliseconds of work. */
const GROUP_KEYS = { active: 1_600, idle: 3_200 } as const;
/** Nothing is known about the keys of the first group, so it is small. */
const FIRST_GROUP_SLOTS = 32;
const GROUP_SLOTS_MAX = 512;
/** The next slots may hold more than the last ones, so a group is at most four times larger. */
const GROWTH_MAX = 4;

/** What a node has in a slot. */
export interface SlotDigest {
  readonly digest: Digest;
  readonly keys: number;
  readonly tombstones: number;
  readonly bytes: number;
  /** Its tombstones up to this version are purged. */
  readonly purged: Version;
}

/** In the order of the request. */
export function slotDigests({ slots }: DigestResult): SlotDigest[] {
  return slots.map(([lane0, lane1, keys, tombstones, bytes, purged]) => ({
    digest: [lane0, lane1],
    keys,
    tombstones,
    bytes,
    purged,
  }));
}

/** Keys and tombstones of a slot, where it has most of them. */
export function keyCountOf(held: Iterable<SlotDigest>): number {
  return Math.max(0, ...Array.from(held, ({ keys, tombstones }) => keys + tombstones));
}

/**
 * Asks for all slots, group by group, and for the parts of large ones. A node that does not answer
 * is not asked again.
 * @param holders The nodes to ask for each slot.
 */
export function* refreshDigests(
  epoch: Epoch,
  { holders, pacer }: { readonly holders: ReadonlyMap<number, readonly Holder[]>; readonly pacer: Pacer },
): Coroutine<void> {
  const slots = [...holders.keys()];
  const silent = new Set<NodeId>();
  const large = new Set<number>();
  let size = FIRST_GROUP_SLOTS;
  for (let start = 0; start < slots.length && epoch.active();) {
    const group = slots.slice(start, start + size);
    start += group.length;
    const asked = [...byHolder(group, holders)].filter(([node]) => !silent.has(node));
    const ask = (): Coroutine<number[]> => askGroup(epoch, asked, { silent, large });
    const keys = yield* pacer.run(ask);
    size = nextGroupSize(group.length, Math.max(0, ...keys) / GROUP_KEYS[pacer.yields ? "active" : "idle"]);
  }
  for (const slot of large) {
    const answering = (holders.get(slot) ?? []).filter(({ node }) => !silent.has(node));
    yield* readParts(epoch, { slot, holders: answering }, pacer);
  }
}

/** Returns how many keys each node has in these slots. */
function* askGroup(
  epoch: Epoch,
  asked: readonly (readonly [NodeId, SlotList])[],
  { silent, large }: { readonly silent: Set<NodeId>; readonly large: Set<number> },
): Coroutine<number[]> {
  const answers = yield* wait(all(asked.map(([node, list]) => epoch.peers.ask(node, { op: "digest", ...list }))));
  return answers.map((answer, index) => {
    const [node, { slots }] = asked[index] as (typeof asked)[number];
    if (answer.status === "error") {
      if (answer.code === "LOST") silent.add(node);
      return 0;
    }
    const held = slotDigests(answer as DigestResult);
    for (const [place, each] of held.entries()) if (hasParts(keyCountOf([each]))) large.add(slots[place] as number);
    return sumOf(held.map(({ keys }) => keys));
  });
}

/** @param filled The last group's keys as a part of GROUP_KEYS. */
function nextGroupSize(size: number, filled: number): number {
  const growth = Math.min(GROWTH_MAX, 1 / filled);
  return Math.min(GROUP_SLOTS_MAX, Math.max(1, Math.floor(size * growth)));
}

interface SlotList {
  readonly slots: number[];
  readonly stamps: Stamp[];
}

function byHolder(group: readonly number[], holders: ReadonlyMap<number, readonly Holder[]>): Map<NodeId, SlotList> {
  const lists = new Map<NodeId, SlotList>();
  for (const slot of group) {
    for (const { node, stamp } of holders.get(slot) ?? []) {
      const list = lists.get(node) ?? { slots: [], stamps: [] };
      lists.set(node, list);
      list.slots.push(slot);
      list.stamps.push(stamp);
    }
  }
  return lists;
}

function sumOf(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0);
}

/** Digests that were requested and may not have arrived yet. */
export class PendingDigests {
  readonly #migration: Migration;
  readonly #asked: { readonly id: NodeId; readonly slots: readonly number[]; readonly answer: Future<OpResult> }[] = [];

  constructor(migration: Migration) {
    this.#migration = migration;
  }

  ask(id: NodeId, slots: readonly number[]): void {
    const { epoch, stamp } = this.#migration;
    const answer = epoch.peers.ask(id, { op: "digest", slots, stamps: slots.map(() => stamp) });
    this.#asked.push({ id, slots, answer });
  }

  /**
   * The digests of each slot at these nodes.
   * @throws Abort if one of them did not answer
   */
  *results(ids: ReadonlySet<NodeId>): Coroutine<ReadonlyMap<number, readonly SlotDigest[]>> {
    const digests = new Map<number, SlotDigest[]>(this.#migration.changes.map(({ slot }) => [slot, []]));
    for (const { id, slots, answer } of this.#asked) {
      if (!ids.has(id)) continue;
      const result = yield* wait(answer);
      checkActive(this.#migration.epoch);
      if (result.status === "error")
        throw new Abort(`node ${id} could not compute digests: ${describeRefusal(result)}`);
      for (const [index, held] of slotDigests(result as DigestResult).entries())
        digests.get(slots[index] as number)?.push(held);
    }
    return digests;
  }
}

/** Whether all members of a slot have the same contents. */
export function digestsAgree([first, ...others]: readonly SlotDigest[]): boolean {
  return others.every(({ digest }) => digestEqual(digest, first?.digest ?? digest));
}
