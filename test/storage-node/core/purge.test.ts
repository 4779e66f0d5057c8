// N9: how a storage node removes tombstones.
import { describe, expect, test } from "vitest";
import type { Stamp, Version } from "../../../shared/model/record.ts";
import { FIRST, KEY, NodeBench, OK, read, refused, SLOT, step, write, type Message } from "../../support/node-bench.ts";

const S: Stamp = [1, 5];

function purge(stamp: Stamp, upTo: Version): Message {
  return { op: "purge", slots: [SLOT], stamp, upTo };
}

/** A member with a tombstone of version 1.3. */
function withTombstone(): NodeBench {
  const node = NodeBench.member();
  node.ask([write([1, 3], null)]);
  return node;
}

describe("N9", () => {
  test("N9: tombstones up to a version are removed while the slot is sealed with the same stamp", () => {
    const node = withTombstone();
    node.ask([step("seal", S)]);
    expect(node.line([purge(S, [1, 3])])).toEqual([]);
    expect(node.disk.register(SLOT, KEY)).toBeDefined();
    expect(node.sync()).toMatchObject([{ results: [OK] }]);
    expect(node.disk.register(SLOT, KEY)).toBeUndefined();
    expect(node.ask([read(S)])).toEqual([{ status: "ok", version: [0, 0], value: null, expiresAt: 0 }]);
  });

  test("N9: a newer tombstone stays", () => {
    const node = withTombstone();
    node.ask([step("seal", S)]);
    expect(node.ask([purge(S, [1, 2])])).toEqual([OK]);
    expect(node.disk.register(SLOT, KEY)?.version).toEqual([1, 3]);
  });

  test("N9: a value stays, whatever its version", () => {
    const node = NodeBench.member();
    node.ask([write([1, 3], "value")]);
    node.ask([step("seal", S)]);
    expect(node.ask([purge(S, [1, 9])])).toEqual([OK]);
    expect(node.ask([read(S)])).toMatchObject([{ value: "value" }]);
  });

  test.each([
    ["lower than the seal's", [1, 4]],
    ["higher than the seal's", [1, 6]],
  ] as const)("N9: a purge with a stamp %s is refused, and does not raise the stamp", (_what, stamp) => {
    const node = withTombstone();
    node.ask([step("seal", S)]);
    expect(node.ask([purge(stamp, [1, 3])])).toEqual([refused("NOT_SEALED")]);
    expect(node.disk.register(SLOT, KEY)).toBeDefined();
    expect(node.disk.control.slots[SLOT]?.stamp).toEqual(S);
  });

  test("N9: a new leader's fence ends every older seal", () => {
    const node = withTombstone();
    node.ask([step("seal", S)]);
    expect(node.ask([purge(S, [1, 3])], 2)).toEqual([refused("NOT_SEALED")]);
    expect(node.ask([purge([2, 0], [1, 3])], 2)).toEqual([refused("NOT_SEALED")]);
    expect(node.disk.register(SLOT, KEY)).toBeDefined();
  });

  test("N9: a new leader repeats a missed purge without a seal, but not with an old stamp", () => {
    const node = withTombstone();
    node.ask([step("seal", S)]);
    expect(node.ask([{ ...purge(S, [1, 3]), repeated: true }], 2)).toEqual([refused("NOT_SEALED")]);
    expect(node.ask([{ ...purge([2, 0], [1, 3]), repeated: true }], 2)).toEqual([OK]);
    expect(node.disk.register(SLOT, KEY)).toBeUndefined();
  });

  test("N9: a node that is not a member refuses to purge", () => {
    const node = NodeBench.adopted();
    node.ask([step("incoming", S)]);
    expect(node.ask([purge(S, [1, 3])])).toEqual([refused("NOT_OWNER")]);
  });

  test("N9: a purge and the seal survive a crash", () => {
    const node = withTombstone();
    node.ask([step("seal", S)]);
    node.ask([purge(S, [1, 3])]);
    node.crash();
    expect(node.disk.register(SLOT, KEY)).toBeUndefined();
    expect(node.ask([read(FIRST)])).toMatchObject([{ code: "STALE_SLOT", stamp: S }]);
    expect(node.ask([purge(S, [1, 3])])).toEqual([OK]);
  });
});
