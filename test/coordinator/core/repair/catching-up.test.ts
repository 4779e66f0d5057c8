// A node has caught up when each of its slots was in sync once, on its present connection.
import { expect, test } from "vitest";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import { CatchingUp } from "../../../../coordinator/core/repair/catching-up.ts";
import { SLOTS } from "../../../../shared/limits.ts";

function bench() {
  const peer = { id: "A", up: true, handshakes: 1, confirmed: new Uint8Array(SLOTS).fill(1), member: { state: "up" } };
  const hints = new Set<number>();
  const operations: object[] = [];
  const catchingUp = new CatchingUp({
    peers: { get: () => peer },
    state: { operations },
    slot: (slot: number) => ({ members: slot === 7 ? ["B"] : ["B", "A"] }),
    hints: { has: (_id: string, slot: number) => hints.has(slot) },
  } as unknown as Epoch);
  return { peer, hints, operations, isBehind: () => catchingUp.includes("A") };
}

test.each<[string, (node: ReturnType<typeof bench>) => unknown, boolean]>([
  ["a hint in the first slot", ({ hints }) => hints.add(0), true],
  ["a hint in the last slot", ({ hints }) => hints.add(SLOTS - 1), true],
  ["a hint in a slot of other nodes", ({ hints }) => hints.add(7), false],
  ["an unconfirmed slot", ({ peer }) => (peer.confirmed[3] = 0), true],
  ["no connection", ({ peer }) => (peer.up = false), true],
  ["the state away", ({ peer }) => (peer.member.state = "away"), true],
  ["its addition", ({ operations }) => operations.push({ change: { op: "addnode", node: "A" } }), true],
  ["another addition", ({ operations }) => operations.push({ change: { op: "addnode", node: "B" } }), false],
  ["its removal", ({ operations }) => operations.push({ change: { op: "removenode", node: "A" } }), false],
])("with %s", (_what, change, expected) => {
  const node = bench();
  change(node);
  expect(node.isBehind()).toBe(expected);
});

test("a slot that was in sync counts until the next handshake", () => {
  const { peer, hints, isBehind } = bench();
  hints.add(9);
  expect(isBehind()).toBe(true);
  hints.add(2).delete(9);
  expect(isBehind()).toBe(false);
  peer.handshakes++;
  expect(isBehind()).toBe(true);
});
