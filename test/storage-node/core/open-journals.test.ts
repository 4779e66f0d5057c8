// Which keys a node refuses to its clients because of a transaction (Q3).
import { OwnTime } from "../../../shared/model/cluster-time.ts";
import { expect, test } from "vitest";
import { journalNames } from "../../../shared/model/journal.ts";
import { FIRST, KEY, type Message, NodeBench, SEED, SLOT, write } from "../../support/node-bench.ts";

/** A write of the journal, with transactions that change `KEY`. */
function journal(version: number, ...transactions: readonly number[]): Message {
  const records = transactions.map((id) => ({ id: [1, id], writes: [[KEY, "new", 0]] }));
  return { ...write([1, version], JSON.stringify(records)), key: journalNames(SEED)(SLOT) };
}

function isServed(node: NodeBench): boolean {
  return node.send({ op: "reads", reads: [SLOT, ...FIRST, KEY, 1] })[0]?.["found"] !== undefined;
}

test("a listed key is served as soon as the node has its write", () => {
  const node = NodeBench.member();
  node.ask([journal(6, 5)]);
  expect(isServed(node)).toBe(false);
  node.ask([write([1, 5])]);
  expect(isServed(node)).toBe(true);
});

test.each([
  ["begins with", { from: KEY, to: "b" }, undefined],
  ["begins after", { from: `${KEY}s`, to: "b" }, 0],
  ["ends before", { from: "a", to: KEY }, 0],
])("a range that %s a listed key is counted only without it (Q4)", (_where, range, count) => {
  const node = NodeBench.member();
  node.ask([journal(6, 5)]);
  node.node.ownTime = new OwnTime(0, () => 1_000);
  expect(node.node.alone.countAlone(SLOT, { ...range, reverse: false, values: false }, 0)?.count).toBe(count);
});

test.each([
  ["before", [write([1, 5]), journal(7)]],
  ["after", [journal(7), write([1, 5])]],
])("a write that comes %s the empty journal counts once it is durable", (_when, writes) => {
  const node = NodeBench.member();
  node.ask([journal(6, 5)]);
  node.line(writes);
  expect(isServed(node)).toBe(false);
  node.sync();
  expect(isServed(node)).toBe(true);
});

test("the old value under a higher version does not count", () => {
  const node = NodeBench.member();
  const rewrite = (version: number): Message => ({ ...write([1, version]), origin: [1, 2] });
  for (const each of [journal(6, 5), rewrite(7), journal(8), rewrite(9)]) {
    node.ask([each]);
    expect(isServed(node)).toBe(false);
  }
});

test("a transaction counts although an older one has stayed in the journal", () => {
  const node = NodeBench.member();
  node.ask([journal(6, 3, 5), write([1, 3]), journal(7, 3)]);
  expect(isServed(node)).toBe(false);
});

test("a journal from before a restart counts after it is emptied", () => {
  const node = NodeBench.member();
  node.ask([journal(6, 5)]);
  node.crash();
  node.greet();
  node.ask([journal(7)]);
  expect(isServed(node)).toBe(false);
});

test.each(["{", "1", "[null]", '[{"writes":[["apple"]]}]'])("the malformed journal %s ends no node", (value) => {
  const node = NodeBench.member();
  node.ask([{ ...journal(6), value }]);
  node.ask([journal(7)]);
  expect(isServed(node)).toBe(true);
});

test("a missed write that readers keep asking for ends their connections, however often they ask", () => {
  const node = NodeBench.member();
  node.ask([journal(6, 5), journal(7)]);
  const read = { id: 1, op: "reads", reads: [SLOT, ...FIRST, KEY, 1] };
  const effectAt = (now: number): unknown => node.node.handle({ type: "lines", peer: 1, lines: [read] }, now)[0]?.type;
  const effects = Array.from({ length: 200 }, (_, step) => effectAt(100 * step));
  expect([...new Set(effects)]).toEqual(["answer", "disconnect"]);
});
