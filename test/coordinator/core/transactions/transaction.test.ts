// What a transaction keeps in the leader's memory while it validates.
import { expect, test } from "vitest";
import { resolved } from "../../../../coordinator/core/coroutine.ts";
import type { OpListener } from "../../../../coordinator/core/replicas/link.ts";
import type { WriteOutcome } from "../../../../coordinator/core/sequencer/operation.ts";
import { Journals } from "../../../../coordinator/core/transactions/journals.ts";
import { atomicOperation } from "../../../../coordinator/core/transactions/request.ts";
import { LeaderTransaction } from "../../../../coordinator/core/transactions/transaction.ts";
import type { KvError } from "../../../../shared/errors.ts";
import type { NodeId, WireValue } from "../../../../shared/model/record.ts";
import type { AtomicRequest } from "../../../../shared/protocol/atomic.ts";
import type { DataOp, ReadOp } from "../../../../shared/protocol/node-messages.ts";
import { Timers } from "../../../../shared/timers.ts";
import { collected } from "../../../support/collect-garbage.ts";
import { oneSlot, SLOT } from "../sequencer/one-slot.ts";

const NODE = "A" as NodeId;

/** Starts a transaction on one replica, which answers a read when the test says so. */
function begin(request: Pick<AtomicRequest, "checks" | "changes">) {
  const timers = new Timers(0);
  const reads = new Map<string, OpListener>();
  const send = (_node: NodeId, op: DataOp, listener: OpListener): void => void reads.set((op as ReadOp).key, listener);
  const { epoch } = oneSlot({ send, sendLarge: send }, timers, { members: [NODE] });
  const operation = atomicOperation(1, { op: "atomic", id: 1, ...request }, { seed: 0, startedAt: 0 });
  const slots = new Map([...operation.slots.keys()].map((key) => [key, SLOT]));
  const journals = new Journals(epoch, 0, () => resolved<KvError | undefined>(undefined));
  const outcomes: WriteOutcome[] = [];
  new LeaderTransaction(epoch, journals, { ...operation, slots }, (outcome) => void outcomes.push(outcome)).start();
  const fetched: string[] = [];
  const answer = (key: string, value: WireValue, isLeftOut = false): void => {
    const first = reads.get(key);
    if (isLeftOut) reads.delete(key);
    if (isLeftOut) first?.leftOut?.(NODE, { status: "ok", version: [1, 1], expiresAt: 0 });
    const listener = reads.get(key);
    if (isLeftOut && listener) fetched.push(key);
    reads.delete(key);
    listener?.settled(NODE, { status: "ok", version: [1, 1], value, expiresAt: 0 });
    timers.advance(timers.now + 10);
  };
  return { answer, outcomes, fetched };
}

test("a transaction does not keep a checked value", async () => {
  const { answer, outcomes } = begin({ checks: ["a", "b"].map((key) => ({ key, version: "1.1" })), changes: [] });
  const value = new WeakRef({ base64: "A".repeat(60_000) });
  answer("a", value.deref() as WireValue);
  await collected(() => value.deref() === undefined);
  expect(outcomes).toEqual([]);
  answer("b", "small");
  expect(outcomes).toMatchObject([{ type: "written" }]);
});

test.each([
  ["is not absent", { checks: [{ key: "a", version: null }], changes: [] }, "CONDITION_FAILED"],
  ["is not a counter", { checks: [], changes: [{ op: "increment", key: "a" }] }, "NOT_A_NUMBER"],
] as const)("a key with a long value %s", (_what, request, code) => {
  const { answer, outcomes } = begin(request);
  answer("a", "1".repeat(60_000));
  expect(outcomes).toMatchObject([{ error: { code } }]);
});

test("a large value is fetched only for ifValue, and no other value passes for it", () => {
  const { answer, outcomes, fetched } = begin({
    checks: [{ key: "checked", version: "1.1" }],
    changes: [
      { op: "put", key: "kept", value: "", keepTtl: true },
      { op: "delete", key: "versioned", ifVersion: "1.1" },
      { op: "delete", key: "compared", ifValue: "" },
    ],
  });
  for (const key of ["checked", "kept", "versioned", "compared"]) answer(key, "v".repeat(70_000), true);
  expect(fetched).toEqual(["compared"]);
  expect(outcomes).toMatchObject([{ error: { code: "CONDITION_FAILED", details: { key: "compared" } } }]);
});
