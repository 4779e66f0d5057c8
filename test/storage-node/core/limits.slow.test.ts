// A node takes exactly as much as a limit says, and as much again once its disk has caught up.
import { expect, test } from "vitest";
import { NODE_PARKED_LINES_MAX, NODE_PENDING_WRITES_MAX, PAGE_BYTES } from "../../../shared/limits.ts";
import type { ListResult } from "../../../shared/protocol/node-messages.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";
import { FIRST, KEY, type Message, NodeBench } from "../../support/node-bench.ts";

simulateSlots(1);

const write = (number: number, key = KEY, value = ""): Message => {
  return { op: "write", slot: 0, stamp: FIRST, key, version: [1, number], value };
};

test("writes that wait for the disk", () => {
  const bench = NodeBench.member([0]);
  let number = 0;
  for (let round = 0; round < 2; round++) {
    for (let line = 0; line < 10; line++)
      expect(bench.line(Array.from({ length: NODE_PENDING_WRITES_MAX / 10 }, () => write(++number)))).toEqual([]);
    expect(bench.node.status()["pendingWrites"]).toBe(NODE_PENDING_WRITES_MAX);
    expect(bench.line([write(++number)])).toMatchObject([{ results: [{ code: "OVERLOADED" }] }]);
    bench.sync();
  }
});

test("requests that wait for a new role", () => {
  const bench = NodeBench.member([0]);
  bench.line([{ op: "install", slots: [0], stamp: [1, 2], committed: [1, 2] }]);
  const read = (): Message[] => bench.send({ op: "read", key: KEY });
  expect(Array.from({ length: NODE_PARKED_LINES_MAX }, read).flat()).toEqual([]);
  expect(read()).toMatchObject([{ code: "OVERLOADED" }]);
  expect(bench.node.idle).toBe(false);
  expect(bench.sync().filter((answer) => "value" in answer)).toHaveLength(NODE_PARKED_LINES_MAX);
  expect(bench.node.idle).toBe(true);
});

test.each(["x", "語"])("a page of values is full by its bytes, with keys of %s", (character) => {
  const bench = NodeBench.member([0]);
  bench.ask(Array.from({ length: 600 }, (_, n) => write(n + 1, character.repeat(330) + n)));
  const [page] = bench.ask([{ op: "list", slots: [0], stamps: [FIRST], limit: 1_000, values: true }]);
  const bytes = Buffer.byteLength(JSON.stringify((page as unknown as ListResult).entries));
  expect(bytes).toBeLessThanOrEqual(PAGE_BYTES);
  expect(bytes).toBeGreaterThan(0.8 * PAGE_BYTES);
});
