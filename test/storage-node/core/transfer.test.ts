import { expect, onTestFinished, test, vi } from "vitest";
import { compareKeys } from "../../../shared/model/record.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { MemoryEngine } from "../../support/engine/memory-engine.ts";
import { FIRST, NodeBench, SEED, type Message } from "../../support/node-bench.ts";

/** The node has a slot with many keys, one without keys, and one with a few. */
const FULL = 11;
const EMPTY = 12;
const SPARSE = 3;
const SLOTS = [FULL, EMPTY, SPARSE];
const STAMPS = SLOTS.map(() => FIRST);

/** Makes keys that begin with `prefix` and belong to one slot. */
function keysIn(slot: number, prefix: string, count: number): string[] {
  const keys: string[] = [];
  for (let index = 0; keys.length < count; index++) {
    const key = `${prefix}${index}`;
    if (slotOf(key, SEED) === slot) keys.push(key);
  }
  return keys;
}

const MANY = ["a:", "b:", "c:"].flatMap((prefix) => keysIn(FULL, prefix, 40)).sort(compareKeys);
const FEW = keysIn(SPARSE, "b:", 3).sort(compareKeys);

function filled(): NodeBench {
  const node = NodeBench.adopted();
  node.ask([{ op: "install", slots: SLOTS, stamp: FIRST, committed: FIRST, first: true }]);
  const write = (slot: number, key: string): Message => ({
    op: "write",
    slot,
    stamp: FIRST,
    key,
    version: [1, 1],
    value: "v",
  });
  node.ask([...MANY.map((key) => write(FULL, key)), ...FEW.map((key) => write(SPARSE, key))]);
  return node;
}

/** Reads all pages. */
function listAll(node: NodeBench, op: Message): { readonly keys: string[]; readonly pages: number } {
  const keys: string[] = [];
  let after: unknown;
  for (let pages = 1; ; pages++) {
    const [page] = node.ask([
      { op: "list", slots: SLOTS, stamps: STAMPS, ...op, ...(after !== undefined && { after }) },
    ]);
    expect(page).toMatchObject({ status: "ok" });
    const { entries, next } = page as unknown as { entries: [number, string][]; next?: unknown };
    keys.push(...entries.map(([, key]) => key));
    after = next;
    if (after === undefined) return { keys, pages };
  }
}

test("a list has the slots in the order of the request, and the keys of each slot sorted", () => {
  expect(listAll(filled(), { limit: 1_000 })).toEqual({ keys: [...MANY, ...FEW], pages: 1 });
});

test("the list is the same with every page size", () => {
  for (const limit of [1, 16, 17, 41]) {
    const { keys, pages } = listAll(filled(), { limit });
    expect(keys).toEqual([...MANY, ...FEW]);
    expect(pages).toBe(Math.ceil((MANY.length + FEW.length) / limit));
  }
});

test("with `since`, older keys are left out, but count for the limit of a page", () => {
  const node = filled();
  const [newer] = MANY.slice(100);
  node.ask([{ op: "write", slot: FULL, stamp: FIRST, key: newer, version: [1, 9], value: "v" }]);
  for (const limit of [10, 1_000]) {
    const { keys, pages } = listAll(node, { limit, since: [1, 2] });
    expect(keys).toEqual([newer]);
    expect(pages).toBe(Math.ceil((MANY.length + FEW.length) / limit));
  }
});

test("with a prefix, all keys that begin with it are listed, with every page size", () => {
  const expected = [...MANY, ...FEW].filter((key) => key.startsWith("b:"));
  for (const limit of [1, 7, 1_000]) expect(listAll(filled(), { limit, prefix: "b:" }).keys).toEqual(expected);
  const [exact] = FEW;
  expect(listAll(filled(), { limit: 10, prefix: exact }).keys).toEqual(
    FEW.filter((key) => key.startsWith(exact ?? "")),
  );
  expect(listAll(filled(), { limit: 10, prefix: "d" }).keys).toEqual([]);
});

test("tombstones are listed, because moving a slot needs them", () => {
  const node = NodeBench.adopted();
  node.ask([{ op: "install", slots: SLOTS, stamp: FIRST, committed: FIRST, first: true }]);
  const [key] = FEW;
  node.ask([{ op: "write", slot: SPARSE, stamp: FIRST, key, version: [1, 5], value: null }]);
  expect(node.ask([{ op: "list", slots: SLOTS, stamps: STAMPS, limit: 5 }])).toEqual([
    { status: "ok", entries: [[SPARSE, key, [1, 5], 1, 0]] },
  ]);
});

test("a listing has the sizes of its values if they are asked for", () => {
  const node = NodeBench.adopted();
  node.ask([{ op: "install", slots: SLOTS, stamp: FIRST, committed: FIRST, first: true }]);
  const write = { op: "write", slot: SPARSE, stamp: FIRST, version: [1, 5] };
  const [first, second] = FEW.toSorted();
  node.ask([
    { ...write, key: first, value: "grüße" },
    { ...write, key: second, value: null },
  ]);
  expect(node.ask([{ op: "list", slots: SLOTS, stamps: STAMPS, limit: 5, sizes: true }])).toMatchObject([
    { sizes: [7, 0] },
  ]);
});

test.each([
  ["of all keys", {}],
  ["with a prefix", { prefix: "a:" }],
  ["of a range", { slots: [FULL], stamps: [FIRST], range: { from: "a:", to: "a;" } }],
] as const)("a listing %s with sizes spreads large values over pages, and reads each once", (_, filter) => {
  const node = NodeBench.adopted();
  node.ask([{ op: "install", slots: SLOTS, stamp: FIRST, committed: FIRST, first: true }]);
  const keys = keysIn(FULL, "a:", 100).sort(compareKeys);
  const value = "x".repeat(256 * 1024);
  for (const key of keys) node.ask([{ op: "write", slot: FULL, stamp: FIRST, key, version: [1, 1], value }]);
  const op = { limit: 1_000, sizes: true, ...filter };
  const reads = vi.spyOn(MemoryEngine.prototype, "scan");
  onTestFinished(() => reads.mockRestore());
  expect(listAll(node, op)).toEqual({ keys, pages: 4 });
  const read = reads.mock.results.flatMap(({ value: found }) => found.entries);
  expect(read).toHaveLength(keys.length);
  expect(listAll(node, { ...op, since: [1, 2] })).toEqual({ keys: [], pages: 4 });
});

test("a sorted page has its limit of values, and also the tombstones between them", () => {
  const node = filled();
  const sorted = MANY.filter((key) => key.startsWith("b:"));
  const [first, second, third, fourth] = sorted;
  for (const key of [first, third])
    node.ask([{ op: "write", slot: FULL, stamp: FIRST, key, version: [1, 9], value: null }]);
  const list = (range: Message, limit: number, after?: Message): unknown => {
    const what = { range: { from: "b:", to: "b;", ...range }, limit, ...(after && { after }) };
    const [page] = node.ask([{ op: "list", slots: [FULL], stamps: [FIRST], ...what }]);
    const { entries, next } = page as unknown as { entries: [number, string][]; next?: { key: string } };
    return [entries.map(([, key]) => key), next?.key];
  };
  expect(list({}, 2)).toEqual([[first, second, third, fourth], fourth]);
  expect(list({ leavesOut: [1, 9] }, 2)).toEqual([[second, fourth], fourth]);
  expect(list({ leavesOut: [1, 8] }, 1)).toEqual([[first, second], second]);
  expect(list({}, 1_000)).toEqual([sorted, undefined]);
  expect(list({ reverse: true }, 2)).toEqual([sorted.toReversed().slice(0, 2), sorted.at(-2)]);
  expect(list({ reverse: true }, 2, { slot: FULL, key: fourth })).toEqual([[third, second, first], undefined]);
});
