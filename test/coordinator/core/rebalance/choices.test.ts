// Where a move chooses among several nodes or slots, it takes the best one, in whichever order they
// come.
import { deepEqual, equal } from "node:assert/strict";
import { expect, test } from "vitest";
import { type Coroutine, resolved, run } from "../../../../coordinator/core/coroutine.ts";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import { Batches } from "../../../../coordinator/core/rebalance/batches.ts";
import { type NamedOperation, OperationProgress } from "../../../../coordinator/core/rebalance/progress.ts";
import { findLostSlots, sortMoves } from "../../../../coordinator/core/rebalance/ready.ts";
import { OperationReports } from "../../../../coordinator/core/rebalance/reports.ts";
import { Retries } from "../../../../coordinator/core/rebalance/retries.ts";
import { findRollbacks } from "../../../../coordinator/core/rebalance/stale-copies.ts";
import type { Move } from "../../../../coordinator/core/rebalance/steps.ts";
import { MOVE_KEYS_MAX } from "../../../../shared/limits.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { Timers } from "../../../../shared/timers.ts";
import { permutations, tuples } from "../../../models/subsets.ts";

const NODES = ["A", "B", "C", "D"] as NodeId[];
const [A, B, C, D] = NODES as [NodeId, NodeId, NodeId, NodeId];

/** @param roles What each node has of every slot. */
function epochWith(members: NodeId[][], states: readonly string[], roles: readonly object[] = []): Epoch {
  const all = NODES.map((id, at) => ({ id, up: states[at] === "up", state: () => states[at] }));
  const slots = members.map((own, slot) => ({ slot, members: own }));
  const ask = (id: NodeId) => resolved({ status: "ok", roles: [{ ...roles[NODES.indexOf(id)], slots: [0, 1] }] });
  const peers = { all: () => all, get: (id: NodeId) => all[NODES.indexOf(id)], ask };
  return { peers, slots, timers: new Timers(0) } as unknown as Epoch;
}

function resultOf<T>(coroutine: Coroutine<T>): T | undefined {
  let result: T | undefined;
  run(coroutine).whenDone((value) => (result = value));
  return result;
}

test("M6: a lost slot rolls back to the whole copy that was in use last", () => {
  const newest = { role: "none", copied: true, since: [3, 10], stamp: [3, 11] };
  const others = [
    { role: "none", copied: true, since: [2, 90], stamp: [9, 1] },
    { role: "member", copied: false, since: [1, 1], stamp: [3, 9] },
    { role: "incoming", copied: false, since: [9, 1], stamp: [9, 1] },
  ];
  for (const pair of tuples(others, 2))
    for (const roles of permutations([newest, ...pair])) {
      const epoch = epochWith([[D], [A, D]], ["up", "suspect", "up", "down"], roles);
      deepEqual(resultOf(findRollbacks(epoch, new Set([D]))), [{ slot: 0, members: [NODES[roles.indexOf(newest)]] }]);
    }
});

test("M2, M7: a slot moves, waits or is lost by the states of its nodes, and a suspect one is not lost", () => {
  const move = { slot: 0, members: [A, D] };
  for (const states of tuples(["up", "suspect", "down"], 4)) {
    const epoch = epochWith([[A, B, C]], states);
    const old = (state: string): NodeId[] => [A, B, C].filter((_, at) => states[at] === state);
    const isLost = old("down").length >= 2;
    const needed = old("up").length >= 2 ? [A, D] : NODES;
    const silent = isLost ? [] : needed.filter((id) => states[NODES.indexOf(id)] !== "up");
    const lost = { count: Number(isLost), nodes: new Set(isLost ? old("down") : []) };
    const ready = isLost || silent.length > 0 ? [] : [move];
    deepEqual(sortMoves(epoch, [move], new Set()), { ready, silent: new Set(silent), lost });
    deepEqual(findLostSlots(epoch), lost);
  }
});

const movesOf = (...slots: number[]): Move[] => slots.map((slot) => ({ slot, members: [A] }));

test("a slot that cannot move ends up alone, wherever it is in its batch", () => {
  for (let stuck = 0; stuck < 7; stuck++) {
    const retries = new Retries();
    let left = movesOf(0, 1, 2, 3, 4, 5, 6);
    for (let attempt = 0; attempt < 8; attempt++) {
      const batch = retries.next(retries.order(left));
      const hasMoved = batch.every(({ slot }) => slot !== stuck);
      retries.record(batch, hasMoved);
      if (hasMoved) left = left.filter((move) => !batch.includes(move));
    }
    deepEqual(left, movesOf(stuck));
  }
});

/** Each slot fills a batch. A route is written as `AB`, from A to B, and is slow with a `!`. */
function batchesOf(routes: readonly string[], slotsEach: number): Batches {
  const planned = routes.map((name, at) => ({
    ends: [`from ${name[0]}`, `to ${name[1]}`],
    isSlow: name.endsWith("!"),
    left: movesOf(...Array.from({ length: slotsEach }, (_, n) => 100 * at + n)),
    isRunning: false,
    failures: 0,
  }));
  return new Batches(epochWith([], []), planned, () => ({ keys: MOVE_KEYS_MAX, bytes: 1 }), new Retries());
}

test("the least busy nodes come first, each takes part in four batches, and slow ones come last", () => {
  const routes = ["XY!", "AB", "AC", "AD", "AE", "AF", "GH"];
  const batches = batchesOf(routes, 1);
  const rounds = [1, 2, 3].map(() => {
    const running = routes.flatMap(() => batches.next(false) ?? []);
    for (const batch of running) batches.ended(batch, true);
    return running.map(({ moves }) => routes[moves[0]!.slot / 100]).join(" ");
  });
  expect(rounds).toEqual(["AB GH AC AD AE", "AF", "XY!"]);
});

test("a route is given up after three failures in a row", () => {
  const batches = batchesOf(["AB"], 9);
  for (const hasMoved of [false, false, true, false, false, false]) batches.ended(batches.next(false)!, hasMoved);
  expect([batches.next(false), batches.hasMore]).toEqual([undefined, true]);
});

const operationOf = (id: number): NamedOperation => ({ id: String(id), change: { op: "setreplica", rf: 2 } });

test("the percentiles of holds count slots, and not batches", () => {
  for (const holds of permutations([
    [2, 49],
    [10, 1],
    [30, 49],
    [100, 1],
  ] as const)) {
    const progress = new OperationProgress(0);
    for (const [ms, slots] of holds) progress.recordHold(ms, slots);
    deepEqual(progress.status(operationOf(1), 0).holdMs, { p50: 10, p99: 30, max: 100 });
  }
});

test("operators see the 16 operations that have finished last, the latest first", () => {
  const reports = new OperationReports(new Timers(0));
  for (let id = 1; id <= 20; id++) reports.addFinished(reports.statusOf(operationOf(id)), false);
  equal(reports.finished.map(({ status }) => status.operation).join(), "20,19,18,17,16,15,14,13,12,11,10,9,8,7,6,5");
});
