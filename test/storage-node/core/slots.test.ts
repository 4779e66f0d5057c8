// How a storage node takes part in moving slots: stamps (N6), and its role in each slot (N7).
import { describe, expect, test } from "vitest";
import type { Stamp } from "../../../shared/model/record.ts";
import {
  CLUSTER,
  copy,
  FIRST,
  install,
  KEY,
  NODE_A,
  NodeBench,
  OK,
  read,
  refused,
  SLOT,
  step,
  write,
  type Message,
} from "../../support/node-bench.ts";

const S: Stamp = [1, 5];
const LATER: Stamp = [1, 6];

const firstInstall = { ...install(FIRST), first: true };

function incoming(): NodeBench {
  const node = NodeBench.adopted();
  node.ask([step("incoming", S)]);
  return node;
}

function roleOf(node: NodeBench): Message {
  const { role, stamp, since, copied } = node.disk.control.slots[SLOT] ?? {};
  return { role, stamp, since, copied };
}

const HEARTBEAT = {
  op: "heartbeat",
  cluster: CLUSTER,
  epoch: 1,
  owner: CLUSTER,
  leader: "127.0.0.1:7401",
  timeStep: [1, 0],
};

describe("N6", () => {
  test.each([
    ["reads", read(FIRST)],
    ["writes", write([1, 9], "late", FIRST)],
    ["digests", { op: "digest", slots: [SLOT], stamps: [FIRST] }],
    ["lists", { op: "list", slots: [SLOT], stamps: [FIRST], limit: 1 }],
    ["removals", { op: "remove", slot: SLOT, stamp: FIRST, keys: [KEY] }],
  ])("N6: %s with an old stamp are refused, and the error has the present one", (_what, op) => {
    const node = NodeBench.member();
    node.ask([step("seal", S)]);
    expect(node.ask([op])).toMatchObject([{ code: "STALE_SLOT", stamp: S }]);
  });

  test.each(["seal", "incoming", "drop"] as const)("N6: %s with an old stamp is refused", (op) => {
    const node = NodeBench.member();
    node.ask([write([1, 2], "kept")]);
    node.ask([step("seal", S)]);
    expect(node.ask([step(op, [1, 4])])).toEqual([refused("STALE_SLOT")]);
    expect(node.ask([read(S)])).toMatchObject([{ value: "kept" }]);
  });

  test.each(["incoming", "copied"] as const)("N6: %s is refused after the slot has seen a higher stamp", (op) => {
    const node = incoming();
    node.ask([read(LATER)]);
    expect(node.ask([step(op, S)])).toEqual([refused("STALE_SLOT")]);
    expect(roleOf(node)).toMatchObject({ role: "incoming", stamp: LATER, since: S, copied: false });
  });

  test.each(["incoming", "copied"] as const)("N6: %s with a stamp below (fence, 0) is refused", (op) => {
    const node = incoming();
    expect(node.ask([step(op, S)], 2)).toEqual([refused("STALE_SLOT")]);
  });

  test("N6: install with an old stamp is refused", () => {
    const node = NodeBench.member();
    node.ask([step("seal", S)]);
    expect(node.ask([install([1, 4])])).toEqual([refused("STALE_SLOT")]);
  });

  test("N6: a stamp below (fence, 0) is refused, even if it is the highest of the slot", () => {
    const node = NodeBench.member();
    expect(node.ask([read([1, 900])], 2)).toMatchObject([{ code: "STALE_SLOT", stamp: [2, 0] }]);
    expect(node.ask([read([2, 0])], 2)).toMatchObject([OK]);
  });

  test("N6: a higher stamp is durable before the answer, and survives a crash", () => {
    const node = NodeBench.member();
    expect(node.line([read(S)])).toEqual([]);
    expect(roleOf(node)).toMatchObject({ stamp: FIRST });
    expect(node.sync()).toMatchObject([{ results: [OK] }]);
    node.crash();
    expect(node.ask([read(FIRST)])).toMatchObject([{ code: "STALE_SLOT", stamp: S }]);
  });

  test("N6: the stamp (fence, 0) needs no record in the log", () => {
    const node = NodeBench.member();
    node.ask([{ op: "roles" }], 2);
    const { position } = node.disk;
    expect(node.line([read([2, 0])], 2)).toMatchObject([{ results: [OK] }]);
    node.sync();
    expect(node.disk.position).toBe(position);
  });

  test("N6: after a seal, writes with the old stamp are refused, and the node is still a member", () => {
    const node = NodeBench.member();
    expect(node.ask([step("seal", S)])).toEqual([OK]);
    expect(node.ask([write([1, 9])])).toMatchObject([{ code: "STALE_SLOT" }]);
    expect(roleOf(node)).toMatchObject({ role: "member", stamp: S });
  });

  test("N6: a sealed member answers direct reads at level one", () => {
    const node = NodeBench.member();
    node.ask([write([1, 2], "seen")]);
    node.ask([step("seal", S)]);
    expect(node.settle({ op: "read", key: KEY })).toMatchObject({ value: "seen" });
  });

  test("N7: after a restart a member answers direct reads only when a leader has greeted it", () => {
    const node = NodeBench.member();
    node.ask([write([1, 2], "seen")]);
    node.crash();
    expect(node.settle({ op: "read", key: KEY })).toMatchObject({ code: "NOT_OWNER" });
    node.greet();
    expect(node.settle({ op: "read", key: KEY })).toMatchObject({ value: "seen" });
  });

  test("E5: after a restart, a member hides no value before it receives the cluster's time (expiring, seed 8)", () => {
    const node = NodeBench.member();
    node.ask([{ ...write([1, 2], "session"), expiresAt: 1_000 }]);
    node.crash();
    node.greet();
    expect(node.settle({ op: "read", key: KEY })).toMatchObject({ code: "NOT_OWNER" });
    node.settle({ ...HEARTBEAT, time: 999 });
    expect(node.settle({ op: "read", key: KEY })).toMatchObject({ value: "session", expiresAt: 1_000 });
    node.settle({ ...HEARTBEAT, time: 1_000 });
    expect(node.settle({ op: "read", key: KEY })).toMatchObject({ value: null });
  });

  test("E2: a write carries the time, so that no reader gets a longer TTL than the writer set", () => {
    const node = NodeBench.member();
    node.settle({ ...HEARTBEAT, time: 1_000 }); // it was on its way for 60 ms
    const ops = [{ ...write([1, 2], "session"), expiresAt: 1_060 + 3_000 }];
    node.settle({ op: "batch", ...NODE_A, epoch: 1, time: 1_060, timeStep: [1, 0], ops });
    expect(node.settle({ op: "read", key: KEY })).toMatchObject({ expiresAt: 4_060, time: 1_060 });
    const reads = [SLOT, ...FIRST, KEY, 0];
    expect(node.settle({ op: "reads", reads })).toMatchObject({ found: [1, 2, "session", "", 4_060], time: 1_070 });
  });
});

describe("N7: data operations", () => {
  test("N7: a node that is not a member answers NOT_OWNER, and not that the key is absent", () => {
    for (const node of [NodeBench.adopted(), incoming()]) {
      expect(node.ask([read(S), write([1, 9], "value", S)])).toMatchObject([
        { code: "NOT_OWNER" },
        { code: "NOT_OWNER" },
      ]);
      expect(node.settle({ op: "read", key: KEY })).toMatchObject({ code: "NOT_OWNER" });
    }
  });

  test("N7: only a member can be sealed", () => {
    expect(incoming().ask([step("seal", LATER)])).toEqual([refused("NOT_OWNER")]);
    expect(NodeBench.adopted().ask([step("seal", S)])).toEqual([refused("NOT_OWNER")]);
  });

  test("N7: a node accepts copies only while it is incoming with the same stamp", () => {
    const node = incoming();
    expect(node.ask([copy([1, 2], S)])).toEqual([OK]);
    expect(node.ask([copy([1, 3], LATER)])).toMatchObject([{ code: "NOT_OWNER" }]);
    expect(NodeBench.member().ask([copy([1, 3], FIRST)])).toMatchObject([{ code: "NOT_OWNER" }]);
    expect(NodeBench.adopted().ask([copy([1, 3], S)])).toMatchObject([{ code: "NOT_OWNER" }]);
  });

  test("M3: a node removes keys only while it is incoming with the same stamp", () => {
    const remove = (stamp: Stamp): Message => ({ op: "remove", slot: SLOT, stamp, keys: [KEY] });
    const node = incoming();
    node.ask([copy([1, 2], S)]);
    expect(node.ask([remove(S)])).toEqual([OK]);
    expect(node.disk.register(SLOT, KEY)).toBeUndefined();
    expect(node.ask([remove(LATER)])).toMatchObject([{ code: "NOT_OWNER" }]);
    expect(NodeBench.member().ask([remove(FIRST)])).toMatchObject([{ code: "NOT_OWNER" }]);
  });
});

describe("N7: incoming and drop", () => {
  test("N7: incoming with a higher stamp empties the slot in every role", () => {
    const member = NodeBench.member();
    member.ask([write([1, 2])]);
    const filling = incoming();
    filling.ask([copy([1, 2], S)]);
    const dropped = NodeBench.member();
    dropped.ask([write([1, 2]), step("drop", S)]);
    for (const node of [member, filling, dropped]) {
      expect(node.ask([step("incoming", LATER)])).toEqual([OK]);
      expect(node.disk.register(SLOT, KEY)).toBeUndefined();
      expect(roleOf(node)).toEqual({ role: "incoming", stamp: LATER, since: LATER, copied: false });
    }
  });

  test("N7: incoming also removes writes that were not durable yet", () => {
    const node = NodeBench.member();
    node.line([write([1, 9], "older membership")]);
    node.line([step("incoming", S)]);
    expect(node.line([copy([1, 2], S)])).toEqual([]);
    expect(node.sync()).toHaveLength(2);
    expect(node.sync()).toMatchObject([{ results: [OK] }]);
    expect(node.disk.register(SLOT, KEY)?.value).toBe("copy");
  });

  test("N7: incoming with the same stamp again does nothing and gets ok", () => {
    const node = incoming();
    node.ask([copy([1, 2], S), step("copied", S)]);
    const { position } = node.disk;
    expect(node.line([step("incoming", S)])).toMatchObject([{ results: [OK] }]);
    node.sync();
    expect(node.disk.position).toBe(position);
    expect(node.disk.register(SLOT, KEY)?.value).toBe("copy");
    expect(roleOf(node)).toMatchObject({ copied: true });
  });

  test("N7: incoming is refused if the node has another role with that stamp", () => {
    const sealed = NodeBench.member();
    sealed.ask([write([1, 2], "kept")]);
    sealed.ask([step("seal", S)]);
    expect(sealed.ask([step("incoming", S)])).toEqual([refused("NOT_OWNER")]);
    expect(sealed.ask([read(S)])).toMatchObject([{ value: "kept" }]);
    const dropped = NodeBench.member();
    dropped.ask([step("drop", S)]);
    expect(dropped.ask([step("incoming", S)])).toEqual([refused("NOT_OWNER")]);
  });

  test("N7: drop empties the slot and ends the role, and a lower stamp cannot restore it", () => {
    const node = NodeBench.member();
    node.ask([write([1, 2])]);
    expect(node.ask([step("drop", S)])).toEqual([OK]);
    expect(node.disk.register(SLOT, KEY)).toBeUndefined();
    expect(roleOf(node)).toMatchObject({ role: "none", stamp: S });
    expect(node.ask([install(FIRST)])).toEqual([refused("STALE_SLOT")]);
    expect(node.ask([step("drop", S)])).toEqual([OK]);
  });

  test("N7: if one slot refuses, the other slots of the message are not affected", () => {
    const node = NodeBench.member();
    const other = (SLOT + 1) % 4096;
    const seal = { op: "seal", slots: [other, SLOT], stamp: S };
    expect(node.ask([seal])).toEqual([{ status: "ok", refused: [[other, "NOT_OWNER"]] }]);
    expect(roleOf(node)).toMatchObject({ role: "member", stamp: S });
  });
});

describe("N7: copied and install", () => {
  test("N7: copied is accepted only while the node is incoming with that stamp, and survives a crash", () => {
    const node = incoming();
    expect(node.ask([step("copied", LATER)])).toEqual([refused("NOT_OWNER")]);
    expect(node.line([step("copied", S)])).toEqual([]);
    expect(node.sync()).toMatchObject([{ results: [OK] }]);
    node.crash();
    expect(roleOf(node)).toEqual({ role: "incoming", stamp: S, since: S, copied: true });
    expect(node.ask([install(S)])).toEqual([OK]);
    expect(NodeBench.member().ask([step("copied", FIRST)])).toEqual([refused("NOT_OWNER")]);
  });

  test("N7: install makes an incoming node a member only if it names the stamp of its copy", () => {
    const node = incoming();
    node.ask([copy([1, 2], S), step("copied", S)]);
    expect(node.ask([install([2, 0], LATER)], 2)).toEqual([refused("NOT_OWNER")]);
    expect(node.ask([install([2, 0], S)], 2)).toEqual([OK]);
    expect(node.ask([read([2, 0])], 2)).toMatchObject([{ value: "copy" }]);
  });

  test("N7: a new attempt does not count the copy of the last one", () => {
    const node = incoming();
    node.ask([step("copied", S)]);
    node.ask([step("incoming", LATER)]);
    expect(roleOf(node)).toMatchObject({ copied: false });
    expect(node.ask([install(LATER, S)])).toEqual([refused("NOT_OWNER")]);
  });

  test("N7: install on a member keeps its data and raises its stamp", () => {
    const node = NodeBench.member();
    node.ask([write([1, 2], "kept")]);
    expect(node.ask([install(S)])).toEqual([OK]);
    expect(node.ask([read(FIRST)])).toMatchObject([{ code: "STALE_SLOT", stamp: S }]);
    expect(node.ask([read(S)])).toMatchObject([{ value: "kept" }]);
  });

  test("N7: a node without a role can only become a member with `first`, and only if it never had a role", () => {
    expect(NodeBench.adopted().ask([install(FIRST)])).toEqual([refused("NOT_OWNER")]);
    expect(NodeBench.adopted().ask([firstInstall])).toEqual([OK]);
    const dropped = NodeBench.member();
    dropped.ask([step("drop", [1, 2])]);
    expect(dropped.ask([{ ...firstInstall, stamp: S }])).toEqual([refused("NOT_OWNER")]);
    const touched = NodeBench.adopted();
    touched.ask([read([1, 2])]);
    expect(touched.ask([{ ...firstInstall, stamp: S }])).toEqual([OK]);
  });

  test("N7: if a node crashes before a new role is durable, it keeps the old role and the data", () => {
    const node = NodeBench.member();
    node.ask([write([1, 2], "kept")]);
    expect(node.line([step("drop", S)])).toEqual([]);
    node.crash();
    expect(node.ask([read()])).toMatchObject([{ value: "kept" }]);
    node.line([step("drop", S)]);
    node.crash(1);
    expect(node.ask([read(S)])).toMatchObject([{ code: "NOT_OWNER" }]);
    expect(node.disk.register(SLOT, KEY)).toBeUndefined();
  });
});
