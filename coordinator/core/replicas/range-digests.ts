// Finds the key ranges in which the copies of a large slot differ, like a one-level Merkle tree
// (C13). Each member sends the digests of its parts, of some 1,000 keys each, and only the parts
// that differ are listed.
//
//   A   … fig | … pear | … plum | …
//   B   … fig |          … plum | …
//
// The boundaries are content-defined: a key's hash decides whether it ends a part. So copies with
// the same keys have the same parts. Here B lacks `pear`: the keys between `fig` and `plum` are
// listed, and the digests of the other parts agree.

import { all, type Coroutine, type Future, wait } from "../coroutine.ts";
import { type Digest, digestEqual, EMPTY_DIGEST, entryDigest, toggle } from "../../../shared/model/hash.ts";
import { PAGE_KEYS_MAX, PAGE_KEYS_UNDER_LOAD, PART_KEYS } from "../../../shared/limits.ts";
import type { Cursor, DigestResult, OpResult, Refusal } from "../../../shared/protocol/node-messages.ts";
import { compareKeys, type NodeId, type Stamp } from "../../../shared/model/record.ts";
import type { Epoch } from "../epoch.ts";
import type { Pacer } from "../rebalance/pace.ts";
import { type Compared, type ComparedKey, comparePositions, differs, Listing, newestOf } from "./listing.ts";

/** A slot with fewer parts is listed as a whole. */
const PARTS_MIN = 4;

/** Whether a slot with so many keys is compared part by part. */
export function hasParts(keys: number): boolean {
  return keys >= PARTS_MIN * PART_KEYS;
}

/** A node that has the slot, and the slot's stamp there. */
export interface Holder {
  readonly node: NodeId;
  readonly stamp: Stamp;
}

/** The digests of one node by the last keys of their parts. The last part has none. */
type Parts = Map<string | undefined, Digest>;

/**
 * Asks for the digests of all parts. The first time, a node reads all keys for that.
 * @returns undefined in the place of a node that does not answer
 */
export function* readParts(
  { peers, active }: Epoch,
  { slot, holders }: { readonly slot: number; readonly holders: readonly Holder[] },
  pacer: Pacer,
): Coroutine<readonly (Parts | undefined)[]> {
  const found = holders.map((): Parts | undefined => new Map());
  let open = holders.map((holder, place) => ({ ...holder, place, after: undefined as Cursor | undefined }));
  while (open.length > 0 && active()) {
    const parts = pacer.yields ? PAGE_KEYS_UNDER_LOAD : PAGE_KEYS_MAX;
    const asked = open;
    const askOne = ({ node, stamp, after }: (typeof asked)[number]): Future<OpResult> => {
      const op = { op: "digest", slots: [slot], stamps: [stamp], parts, ...(after && { after }) } as const;
      return peers.ask(node, op, pacer.timeoutMs);
    };
    const ask = (): Coroutine<OpResult[]> => wait(all(asked.map(askOne)));
    const answers = yield* pacer.run(ask);
    open = asked.flatMap((one, index) => {
      const { parts: rows, next } = answers[index] as Partial<DigestResult>;
      if (!rows) found[one.place] = undefined;
      for (const [lane0, lane1, end] of rows ?? []) found[one.place]?.set(end, [lane0, lane1]);
      return next ? [{ ...one, after: next }] : [];
    });
  }
  return found;
}

/** The keys after one and up to another. Undefined: from the start, or to the end of the slot. */
interface Range {
  readonly after: string | undefined;
  readonly end: string | undefined;
}

const EVERYTHING: Range = { after: undefined, end: undefined };

interface Differing {
  readonly ranges: readonly Range[];
  /** The digest of everything else. */
  readonly agreed: Digest;
}

/** Where the nodes differ. Parts are only compared if they begin and end at the same keys (C13). */
export function differingRanges(nodes: readonly Parts[]): Differing {
  const ends = [...new Set(nodes.flatMap((parts) => [...parts.keys()]))].filter((end) => end !== undefined);
  const ranges: Range[] = [];
  let agreed = EMPTY_DIGEST;
  let last: string | undefined;
  /** Where a range has begun that differs. */
  let open: Range | undefined;
  for (const end of [...ends.sort(compareKeys), undefined]) {
    const digests = nodes.map((parts) => parts.get(end)).filter((digest) => digest !== undefined);
    const isCommon = digests.length === nodes.length;
    const [first = EMPTY_DIGEST] = digests;
    const isEqual = digests.every((digest) => digestEqual(digest, first));
    if (!open && isCommon && isEqual) agreed = toggle(agreed, first);
    else open ??= { after: last, end: undefined };
    if (open && isCommon) {
      ranges.push({ ...open, end });
      open = undefined;
    }
    last = end;
  }
  return { ranges, agreed };
}

export interface Differences<C extends Compared> {
  /** The keys that differ, with what the members have of them. */
  readonly keys: readonly ComparedKey<C>[];
  /** The digest of all others. */
  readonly agreed: Digest;
  /** Why a member did not list its keys. */
  readonly refusal: { readonly member: NodeId; readonly answer: Refusal } | undefined;
}

/**
 * Finds the keys of a slot in which its members differ. If it has many, and all members know parts,
 * only the parts that differ are listed.
 * @param keyCount How many keys the slot has, about.
 */
export function* findDifferences<C extends Compared>(
  epoch: Epoch,
  compared: C,
  { keyCount, pacer }: { readonly keyCount: number; readonly pacer: Pacer },
): Coroutine<Differences<C>> {
  const { slot, stamp, members } = compared;
  const holders = members.map((node) => ({ node, stamp }));
  const parts = hasParts(keyCount) ? yield* readParts(epoch, { slot: slot.slot, holders }, pacer) : [];
  const isKnown = parts.length > 0 && !parts.includes(undefined);
  const { ranges, agreed: before } = isKnown
    ? differingRanges(parts as readonly Parts[])
    : { ranges: [EVERYTHING], agreed: EMPTY_DIGEST };
  let agreed = before;
  const keys: ComparedKey<C>[] = [];
  for (const range of ranges) {
    const listing = new Listing([compared], { sizes: true }, { slot: slot.slot, key: range.after });
    const end = range.end === undefined ? undefined : { slot: slot.slot, key: range.end };
    do {
      const limit = pacer.yields ? PAGE_KEYS_UNDER_LOAD : PAGE_KEYS_MAX;
      const nextPage = (): Coroutine<void> => listing.nextPage(epoch.peers, limit, pacer.timeoutMs);
      yield* pacer.run(nextPage);
      const [refusal] = listing.refusals;
      if (refusal || !epoch.active()) return { keys, agreed, refusal };
    } while (listing.next && (!end || comparePositions(listing.next, end) < 0));
    for (const key of listing.keys) {
      if (end && compareKeys(key.key, end.key) > 0) continue;
      if (differs(key)) keys.push(key);
      else agreed = toggle(agreed, entryDigest(key.key, newestOf(key).version));
    }
  }
  return { keys, agreed, refusal: undefined };
}
