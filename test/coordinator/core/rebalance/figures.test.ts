// The figures of a topology operation, at every moment of its run, against what it moves in the end.
import { expect, test } from "vitest";
import type { OperationStatus } from "../../../../shared/protocol/answers/rebalance.ts";
import { B, ScriptedCluster } from "../../../simulation/scripts/script.ts";

const KEYS = 200;
const SLOTS = 8;

test.each([
  ["addnode", { members: 1 }, { op: "addnode", node: "B", address: B }],
  ["setreplica", { copies: 1 }, { op: "setreplica", rf: 2 }],
  ["removenode", { copies: 2 }, { op: "removenode", node: "C" }],
])("the totals of %s are right from its plan on, and the other figures grow up to them", (_kind, setup, change) => {
  const cluster = new ScriptedCluster(1, new Set(), { slots: SLOTS, ...setup });
  const puts = Array.from({ length: KEYS }, (_, n) =>
    cluster.send({ op: "put", key: `key ${n}`, value: "0123456789" }),
  );
  for (const answer of puts) answer();
  cluster.world.runFor(2_000);
  const seen: OperationStatus[] = [];
  cluster.send(change);
  for (let ms = 0; ms < 5_000 && seen.at(-1)?.phase !== "done"; ms++) {
    const { operations, finished } = cluster.must({ op: "ops" }) as Record<string, OperationStatus[]>;
    const status = operations?.[0] ?? finished?.[0];
    if (status?.kind === change.op && (seen.length > 0 || status.phase !== "done")) seen.push(status);
  }
  const planned = seen.filter(({ slotsTotal }) => slotsTotal > 0);
  const last = planned.at(-1)!;
  expect(last).toMatchObject({ phase: "done", slotsTotal: last.slotsMoved, keysTotal: last.keysMoved });
  expect(planned[0]!.keysMoved).toBeLessThan(last.keysMoved);
  expect(last.bytesMoved).toBeGreaterThanOrEqual(10 * last.keysMoved);
  for (const total of ["slotsTotal", "keysTotal"] as const)
    expect(new Set(planned.map((status) => status[total])), total).toEqual(new Set([last[total]]));
  for (const figure of ["slotsMoved", "keysMoved", "bytesMoved", "elapsedMs"] as const) {
    const values = planned.map((status) => status[figure]);
    expect(values, figure).toEqual(values.toSorted((one, other) => one - other));
  }
});
