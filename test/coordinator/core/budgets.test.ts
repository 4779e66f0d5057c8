// What the leader counts while work is under way returns to zero, however that work ends.
import { expect, onTestFinished, test, vi } from "vitest";
import { Future, run, wait } from "../../../coordinator/core/coroutine.ts";
import { Leader } from "../../../coordinator/core/leader.ts";
import { Permits } from "../../../coordinator/core/permits.ts";
import { B, C, ScriptedCluster, writes } from "../../simulation/scripts/script.ts";

test("after writes that succeed, fail, time out and meet a move, the leader counts nothing", () => {
  const start = vi.spyOn(Leader.prototype, "start");
  onTestFinished(() => start.mockRestore());
  const cluster = new ScriptedCluster(1, new Set(), { slots: 4, readCache: true });
  const codes = new Set<unknown>();
  const work = (): void => {
    const answers = ["a", "語語", "a", "b~😀"].flatMap((key) =>
      [
        { op: "put", key, value: key.repeat(99) },
        { op: "append", key, value: "é" },
        { op: "get", key },
        { op: "increment", key },
        { op: "put", key, value: "", ifAbsent: true },
        { op: "atomic", changes: [key, `${key}2`].map((own) => ({ op: "put", key: own, value: key })) },
        { op: "atomic", checks: [{ key, version: "1.1" }], changes: [{ op: "delete", key }] },
        { op: "scan", prefix: key },
        { op: "delete", key },
      ].map((message) => cluster.send({ ...message, timeoutMs: 500 })),
    );
    for (const answer of answers) codes.add(answer()["code"]);
  };
  work();
  const resume = cluster.hold(writes({ to: [B, C] }));
  work();
  resume();
  const moved = cluster.send({ op: "setreplica", rf: 2 });
  work();
  moved();
  cluster.world.runFor(10_000);

  expect([...codes]).toEqual(expect.arrayContaining([undefined, "CONDITION_FAILED", "NOT_A_NUMBER", "TIMEOUT"]));
  const { epoch } = start.mock.contexts.at(-1) as Leader;
  const counts = {
    requestBytes: cluster.world.leader!.core!.requestBytes,
    operations: epoch.load.inFlight,
    updatingBytes: epoch.updatingBytes,
    doubts: epoch.doubts.count,
    rewrites: epoch.doubts.rewriteCount,
    moving: epoch.moving.size + epoch.inLongPrecopy.size,
    busySlots: epoch.slots.filter(({ inFlight, held }) => inFlight !== 0 || held).length,
  };
  expect(Object.entries(counts).filter(([, count]) => count !== 0)).toEqual([]);
});

test("permits are granted in order, up to the last one, and all of them come back", () => {
  const permits = new Permits(5);
  for (let round = 0; round < 2; round++) {
    const begun: number[] = [];
    const ends = [2, 3, 4, 1, 5].map((count) => {
      const end = new Future<void>();
      run(permits.acquire(count)).whenDone(() => {
        begun.push(count);
        run(wait(end)).whenDone(() => permits.release(count));
      });
      return end;
    });
    const steps = ends.map((end) => {
      const step = begun.splice(0);
      end.resolve();
      return step;
    });
    expect(steps).toEqual([[2, 3], [], [4, 1], [], [5]]);
  }
});
