// Copying a version from a member that has it to members that lack it.
import { expect, test } from "vitest";
import type { NodeId, Version } from "../../../../shared/model/record.ts";
import type { DataOp, OpResult } from "../../../../shared/protocol/node-messages.ts";
import { run } from "../../../../coordinator/core/coroutine.ts";
import { Timers } from "../../../../shared/timers.ts";
import { failure, type OpListener } from "../../../../coordinator/core/replicas/link.ts";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import { copyVersions, type Copy } from "../../../../coordinator/core/repair/repair.ts";

const [A, B, C] = ["A", "B", "C"] as NodeId[] as [NodeId, NodeId, NodeId];
const VERSION: Version = [3, 20];
const ORIGIN: Version = [2, 7];

interface Sent {
  readonly node: NodeId;
  readonly op: DataOp;
  readonly answer: (result: OpResult) => void;
}

class Bench {
  readonly timers = new Timers(0);
  readonly sent: Sent[] = [];
  readonly slot = { slot: 5, members: [A, B, C], quorum: 2, stamp: [3, 1] as Version, held: false };
  inOrder: ReadonlySet<Copy> | undefined;

  copy(key: string, lacking: readonly NodeId[] = [C]): Copy {
    const { slot } = this;
    const compared = { slot, stamp: slot.stamp } as unknown as Copy["compared"];
    return { compared, key, version: VERSION, holder: A, lacking };
  }

  start(copies: readonly Copy[]): void {
    const replicas = {
      send: (node: NodeId, op: DataOp, listener: OpListener) =>
        this.sent.push({ node, op, answer: (result) => listener.settled(node, result) }),
    };
    const epoch = { timers: this.timers, replicas } as unknown as Epoch;
    run(copyVersions(epoch, copies)).whenDone((inOrder) => (this.inOrder = inOrder));
  }

  /** Takes what was sent and not answered. */
  take(): Sent[] {
    return this.sent.splice(0);
  }
}

function found(version: Version = VERSION): OpResult {
  return { status: "ok", version, origin: ORIGIN, value: "v", operation: "op-1", expiresAt: 7_000 } as OpResult;
}

const OK = { status: "ok" } as OpResult;

test("E1: a key is read at one member and written at the others, with all that belongs to it", () => {
  const bench = new Bench();
  const copy = bench.copy("k", [B, C]);
  bench.start([copy]);
  const [read, ...others] = bench.take();
  expect(others).toEqual([]);
  expect(read).toMatchObject({ node: A, op: { op: "read", slot: 5, stamp: [3, 1], key: "k" } });
  read?.answer(found());
  const writes = bench.take();
  expect(writes.map(({ node }) => node)).toEqual([B, C]);
  const write = {
    op: "write",
    key: "k",
    stamp: [3, 1],
    version: VERSION,
    origin: ORIGIN,
    operation: "op-1",
    value: "v",
    expiresAt: 7_000,
  };
  for (const { op, answer } of writes) {
    expect(op).toMatchObject(write);
    answer(OK);
  }
  expect(bench.inOrder).toEqual(new Set([copy]));
});

test("all writes are sent together after the reads, and each copy has its own outcome", () => {
  const bench = new Bench();
  const copies = ["written", "superseded", "refused", "overtaken", "older", "unread"].map((key) => bench.copy(key));
  bench.start(copies);
  const answers = [found(), found(), found(), found([3, 21]), found([3, 19]), failure("OVERLOADED", "full")];
  for (const [index, { answer }] of bench.take().entries()) {
    expect(bench.sent).toEqual([]);
    answer(answers[index] as OpResult);
  }
  const writes = bench.take();
  expect(writes.map(({ op }) => (op as { key: string }).key)).toEqual(["written", "superseded", "refused"]);
  const results = [OK, failure("SUPERSEDED", "newer"), failure("STALE_SLOT", "moved")];
  for (const [index, { answer }] of writes.entries()) answer(results[index] as OpResult);
  expect([...(bench.inOrder ?? [])].map(({ key }) => key).sort()).toEqual(["overtaken", "superseded", "written"]);
});

test("nothing is written to a slot that was sealed in the meantime (M2)", () => {
  const bench = new Bench();
  bench.start([bench.copy("k")]);
  const [read] = bench.take();
  bench.slot.held = true;
  read?.answer(found());
  expect(bench.take()).toEqual([]);
  expect(bench.inOrder?.size).toBe(0);
});

test("reads and writes do not wait for a node that does not answer in time", () => {
  const bench = new Bench();
  const copies = [bench.copy("silent"), bench.copy("k")];
  bench.start(copies);
  bench.take()[1]?.answer(found());
  bench.timers.advance(2_000);
  const writes = bench.take();
  expect(writes.map(({ op }) => (op as { key: string }).key)).toEqual(["k"]);
  expect(bench.inOrder).toBeUndefined();
  bench.timers.advance(4_000);
  expect(bench.inOrder?.size).toBe(0);
  writes[0]?.answer(OK); // too late to count
  expect(bench.inOrder?.size).toBe(0);
});
