// Every way to read keys in order, against a sorted list. The limits of the pages lie around the
// chunks in which a node reads its engine, and the keys sort differently in UTF-8 and in UTF-16.
import { deepEqual, ok } from "node:assert/strict";
import { expect, test } from "vitest";
import { OwnTime } from "../../../shared/model/cluster-time.ts";
import { nextKey } from "../../../shared/model/record.ts";
import type { ListResult } from "../../../shared/protocol/node-messages.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";
import { FIRST, type Message, NodeBench } from "../../support/node-bench.ts";

simulateSlots(1);

const TIME = 1_000_000;
const LIMITS = [7, 16, 17, 32, 33, 288, 289, 1_000];
const keyOf = (n: number): string => `k${String(n >> 2).padStart(3, "0")}${["", "\0", "\uffff", "😀"][n % 4]}`;
/** In order. */
const ROWS = Array.from({ length: 700 }, (_, n) => ({
  key: keyOf(n),
  version: [1, 1 + ((n * 37) % 700)] as const,
  value: n % 9 === 4 ? null : `value ${n}`,
  expiresAt: n % 5 === 0 ? TIME + 50 : 0,
}));
const RANGES = [
  [0, 700],
  [2, 391],
  [35, 35],
].flatMap(([first = 0, end = 0]) =>
  [false, true].map((reverse) => {
    const rows = ROWS.slice(first, end);
    return { range: { from: keyOf(first), to: keyOf(end), reverse }, rows: reverse ? rows.toReversed() : rows };
  }),
);
const live = (rows: typeof ROWS): typeof ROWS => rows.filter(({ value }) => value !== null);
const keysOf = (rows: readonly { key: string }[]): string[] => rows.map(({ key }) => key);

function benchWith(rows: typeof ROWS): NodeBench {
  const bench = NodeBench.member([0]);
  bench.ask(rows.map((row) => ({ op: "write", slot: 0, stamp: FIRST, ...row })));
  bench.node.ownTime = new OwnTime(0, () => TIME + bench.now);
  return bench;
}

function listPages(bench: NodeBench, fields: Message): ListResult["entries"][] {
  const [page] = bench.ask([{ op: "list", slots: [0], stamps: [FIRST], ...fields }]) as unknown as [ListResult];
  return [page.entries, ...(page.next ? listPages(bench, { ...fields, after: page.next }) : [])];
}

test("the leader's pages of a range have each key once, and their limit of values", () => {
  const bench = benchWith(ROWS);
  for (const { range, rows } of RANGES)
    for (const limit of LIMITS) {
      const pages = listPages(bench, { range, limit });
      deepEqual(
        pages.flat().map(([, key]) => key),
        keysOf(rows),
      );
      const counts = pages.map((page) => page.filter(([, , , tombstone]) => tombstone === 0).length);
      ok(counts.slice(0, -1).every((count) => count === limit) && counts.at(-1)! <= limit, `limit ${limit}`);
    }
});

test("the leader's pages of a prefix have each key once that has changed since a version", () => {
  const bench = benchWith(ROWS);
  for (const prefix of ["", "k0", "k17"])
    for (const limit of LIMITS) {
      const rows = ROWS.filter(({ key, version }) => key.startsWith(prefix) && version[1] >= 38);
      const listed = listPages(bench, { limit, since: [1, 38], ...(prefix && { prefix }) }).flat();
      deepEqual(
        listed,
        rows.map(({ key, version, value, expiresAt }) => [0, key, version, value === null ? 1 : 0, expiresAt]),
      );
    }
});

test("an embedded store's pages and counts have each value once", () => {
  // Among tombstones, the node may leave a page to the leader.
  const { alone, ownLeader } = benchWith(live(ROWS)).node;
  for (const { range, rows } of RANGES) {
    const values = live(rows);
    for (const limit of LIMITS) {
      const rest = { ...range, values: true };
      for (let start = 0; ; start += limit) {
        const { keys, entries, last } = alone.scanAlone(0, rest, limit, 0)!;
        const expected = values.slice(start, start + limit);
        deepEqual(keys, keysOf(expected));
        deepEqual(
          entries.map(({ value, version, expiresAt = 0 }) => [value, version, expiresAt]),
          expected.map(({ value, version, expiresAt }) => [value, version.join("."), expiresAt]),
        );
        ok(last !== undefined || start + limit >= values.length);
        if (last === undefined) break;
        Object.assign(rest, range.reverse ? { to: last } : { from: nextKey(last) });
      }
      deepEqual(keysOf(ownLeader.scan(0, range, limit)!.entries), keysOf(values.slice(0, limit)));
    }
    const whole = (limit: number): unknown => ownLeader.list(0, range.from, range.to, limit)?.length;
    expect(whole(values.length + 1)).toBe(values.length);
    if (values.length > 1) expect(whole(values.length - 1)).toBeUndefined();
    let count = 0;
    for (let from: string | undefined = range.from; from !== undefined;) {
      const page: { count: number; last: string | undefined } = alone.countAlone(
        0,
        { ...range, from, values: false },
        0,
      )!;
      count += page.count;
      from = page.last === undefined ? undefined : nextKey(page.last);
    }
    expect(count).toBe(values.length);
  }
});

test("a page is left to the leader from 10 ms before a key expires, and a read misses it from then on", () => {
  const bench = benchWith(ROWS.slice(0, 2));
  const range = { from: keyOf(0), to: keyOf(2), reverse: false, values: false };
  const seenAt = (now: number): unknown[] => {
    bench.now = now;
    const { alone } = bench.node;
    const { value } = bench.settle({ op: "read", key: keyOf(0) });
    return [alone.scanAlone(0, range, 9, now)?.keys.length, alone.countAlone(0, range, now)?.count, value];
  };
  expect([39, 40, 49, 50].map(seenAt)).toEqual([
    [2, 2, "value 0"],
    [undefined, 2, "value 0"],
    [undefined, 2, "value 0"],
    [undefined, 1, null],
  ]);
});
