// What several members have of the same slots, put side by side.
import { expect, test } from "vitest";
import type { NodeId, Version } from "../../../../shared/model/record.ts";
import type { DataOpOf, ListedRow, OpResult } from "../../../../shared/protocol/node-messages.ts";
import { type Future, resolved, run } from "../../../../coordinator/core/coroutine.ts";
import type { Peers } from "../../../../coordinator/core/replicas/peers.ts";
import { failure } from "../../../../coordinator/core/replicas/link.ts";
import { type Compared, differs, Listing, newestOf } from "../../../../coordinator/core/replicas/listing.ts";

const [A, B, C] = ["A", "B", "C"] as NodeId[] as [NodeId, NodeId, NodeId];
const OLD: Version = [3, 1];
const NEW: Version = [3, 2];

type Contents = Readonly<Record<number, Readonly<Record<string, Version>>>>;

/** Nodes with these keys. Each page has one row. A node without contents refuses. */
function peersWith(contents: Readonly<Record<string, Contents | undefined>>): Pick<Peers, "ask"> {
  const page = (held: Contents, { slots, after }: DataOpOf<"list">): OpResult => {
    const rows = slots.flatMap((slot) =>
      Object.entries(held[slot] ?? {}).map(([key, version]): ListedRow => [slot, key, version, 0, 0]),
    );
    const start = after ? rows.findIndex(([slot, key]) => slot === after.slot && key === after.key) + 1 : 0;
    const [row, more] = rows.slice(start);
    return { status: "ok", entries: row ? [row] : [], ...(row && more && { next: { slot: row[0], key: row[1] } }) };
  };
  const ask = (id: string, op: DataOpOf<"list">): Future<OpResult> =>
    resolved(contents[id] ? page(contents[id], op) : failure("NODE_UNREACHABLE", "no answer"));
  return { ask } as unknown as Pick<Peers, "ask">;
}

function compared(slot: number, members: readonly NodeId[]): Compared {
  return { slot: { slot }, stamp: [3, 0], members } as unknown as Compared;
}

function listAll(peers: Pick<Peers, "ask">, slots: readonly Compared[]): Listing<Compared> {
  const listing = new Listing(slots);
  do run(listing.nextPage(peers, 1));
  while (listing.next);
  return listing;
}

test("keys that members have in different versions, or not at all, differ, over any number of pages", () => {
  const peers = peersWith({
    A: { 1: { both: NEW, newer: NEW }, 2: { only: OLD } },
    B: { 1: { both: NEW, newer: OLD }, 2: {} },
  });
  const listing = listAll(peers, [compared(1, [A, B]), compared(2, [B, A])]);
  const found = listing.keys.map((key) => [key.key, differs(key), newestOf(key)]);
  expect(found).toEqual([
    ["both", false, { version: NEW, holders: [A, B] }],
    ["newer", true, { version: NEW, holders: [A] }],
    ["only", true, { version: OLD, holders: [A] }],
  ]);
  expect(listing.incomplete).toEqual([]);
});

test("a member that does not answer leaves only its own slots incomplete", () => {
  const [known, unknown] = [compared(1, [A, B]), compared(2, [A, C])];
  const listing = listAll(peersWith({ A: { 1: { k: NEW } }, B: { 1: { k: NEW } } }), [known, unknown]);
  expect(listing.incomplete).toEqual([unknown]);
  expect(listing.refusals.map(({ member }) => member)).toEqual([C]);
});
