// V4: a storage node's pre-vote, how it answers heartbeats, and how it passes on the newest cluster
// state.
import { beforeEach, expect, test } from "vitest";
import { LeaderFailureDetector } from "../../../shared/model/voter.ts";
import type { OwnerId } from "../../../shared/model/record.ts";
import { CLUSTER, NODE_A, NodeBench, SEED } from "../../support/node-bench.ts";
import { stateWith } from "../../support/states.ts";

const OWNER = "0b000000-0000-4000-8000-000000000001";
const LEADER = "127.0.0.1:7401";
const heartbeat = { op: "heartbeat", cluster: CLUSTER, epoch: 1, owner: OWNER, leader: LEADER };
const prevote = (epoch: number): Record<string, unknown> => ({ op: "prevote", cluster: CLUSTER, voter: "A", epoch });

let bench: NodeBench;

beforeEach(() => {
  bench = NodeBench.adopted();
  bench.settle({
    op: "accept",
    ...NODE_A,
    voter: "A",
    ballot: [1, 1],
    owner: OWNER,
    state: stateWith(1),
    initialize: true,
  });
});

test("V4: a voter without heartbeats says yes to a candidate with a higher epoch, and promises nothing", () => {
  expect(bench.settle(prevote(2))).toMatchObject({ status: "ok" });
  expect(bench.settle({ op: "inspect" })).toMatchObject({ promised: 1 });
  expect(bench.settle(prevote(1))).toMatchObject({ code: "OUT_PROMISED", promised: 1 });
});

test("V4: a voter with recent heartbeats says no, and names the leader", () => {
  expect(bench.settle(heartbeat)).toMatchObject({ status: "ok", ballot: [1, 1], promised: 1 });
  expect(bench.settle(prevote(2))).toMatchObject({ code: "LEADER_ALIVE", leader: LEADER });
});

test("V4: a leader is dead after a second of silence, or 100 ms after its connection has closed", () => {
  const watch = new LeaderFailureDetector();
  const sign = { epoch: 3, owner: OWNER as OwnerId, leader: LEADER };
  expect(watch.isAlive(0)).toBe(false);
  watch.recordHeartbeat(sign, 7, 1_000);
  expect(watch.isAlive(1_999)).toBe(true);
  expect(watch.isAlive(2_000)).toBe(false);
  watch.recordHeartbeat(sign, 7, 3_000);
  watch.connectionClosed(8, 3_010);
  expect(watch.isAlive(3_500)).toBe(true);
  watch.connectionClosed(7, 3_500);
  expect(watch.isAlive(3_599)).toBe(true);
  expect(watch.isAlive(3_600)).toBe(false);
  watch.recordHeartbeat(sign, 9, 3_600);
  expect(watch.isAlive(3_900)).toBe(true);
  watch.recordHeartbeat({ ...sign, epoch: 2, leader: "127.0.0.1:1" }, 9, 3_950);
  expect(watch.leader?.leader).toBe(LEADER);
});

test("a heartbeat with an epoch below the promise or the fence is refused", () => {
  bench.settle({ op: "prepare", cluster: CLUSTER, voter: "A", epoch: 5, owner: OWNER });
  expect(bench.settle(heartbeat)).toMatchObject({ code: "OUT_PROMISED", promised: 5 });
  bench.ask([{ op: "roles" }], 6);
  expect(bench.settle({ ...heartbeat, epoch: 5 })).toMatchObject({ code: "FENCED", fence: 6 });
});

test("a heartbeat of another cluster is refused", () => {
  const cluster = "c0000000-0000-4000-8000-00000000000f";
  expect(bench.settle({ ...heartbeat, cluster })).toMatchObject({ code: "WRONG_NODE" });
  expect(bench.settle(prevote(2))).toMatchObject({ status: "ok" });
});

test("inspect returns the newest state that the node has learned from a leader", () => {
  bench.settle({ op: "learn", cluster: CLUSTER, ballot: [1, 4], state: stateWith(4) });
  expect(bench.settle({ op: "inspect" })).toMatchObject({ ballot: [1, 4], state: stateWith(4), voter: "A" });
  bench.settle({ op: "learn", cluster: CLUSTER, ballot: [1, 2], state: stateWith(2) });
  expect(bench.settle({ op: "inspect" })).toMatchObject({ ballot: [1, 4], state: stateWith(4) });
});

test("V5: a voter answers a candidate with the newest state that it knows, even if it has not accepted it", () => {
  bench.settle({ op: "learn", cluster: CLUSTER, ballot: [900, 1], state: stateWith(9) });
  const asked = { op: "prepare", cluster: CLUSTER, voter: "A", epoch: 2, owner: OWNER };
  expect(bench.settle(asked)).toMatchObject({ status: "ok", ballot: [900, 1], state: stateWith(9) });
});

test("V3, V5: a leader with an epoch below the fence cannot make a node with a new disk a voter", () => {
  const replaced = new NodeBench();
  replaced.settle({ op: "adopt", ...NODE_A, seed: SEED, epoch: 2 });
  const accept = { op: "accept", ...NODE_A, voter: "A", owner: OWNER, state: stateWith(3), initialize: true };
  expect(replaced.settle({ ...accept, ballot: [1, 2] })).toMatchObject({ code: "OUT_PROMISED", promised: 2 });
  expect(replaced.settle({ op: "inspect" })).toMatchObject({ voter: null });
  expect(replaced.settle({ ...accept, ballot: [2, 7] })).toMatchObject({ status: "ok" });
});

test("a voter refuses heartbeats once its disk has finished nothing for an election timeout, each time", () => {
  const beats = (count: number, between = (): unknown => undefined): unknown[] =>
    Array.from({ length: count }, () => {
      bench.now += 250;
      between();
      const [answer] = bench.send(heartbeat);
      return answer?.["code"] ?? "ok";
    });
  let number = 1;
  const beginWrite = (): unknown => bench.line([{ op: "incoming", slots: [0], stamp: [1, ++number] }]);
  for (let round = 0; round < 2; round++) {
    expect(beats(6), "idle").not.toContain("OVERLOADED");
    beginWrite();
    expect(beats(6), "hanging").toEqual(["ok", "ok", "ok", "ok", "OVERLOADED", "OVERLOADED"]);
    expect(
      beats(6, () => [bench.sync(), beginWrite()]),
      "busy",
    ).not.toContain("OVERLOADED");
    bench.sync();
  }
});
