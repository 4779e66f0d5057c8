import { expect, test } from "vitest";
import { reportSlowNodes } from "../../../../coordinator/core/replicas/failure-detector.ts";
import type { Peer } from "../../../../coordinator/core/replicas/peers.ts";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import type { Member } from "../../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../../shared/model/record.ts";
import { Future, run } from "../../../../coordinator/core/coroutine.ts";
import { Timers } from "../../../../shared/timers.ts";

test("a slow node is reported once, and again after a minute without trouble, but not while it joins", () => {
  const timers = new Timers(0);
  const said: string[] = [];
  let diskDelayMs = 2;
  let member = { address: "127.0.0.1:5002", state: "up" } as Member;
  const call: Peer["call"] = () => {
    const answer = new Future<Record<string, unknown>>();
    answer.resolve({ status: "ok", eventLoopDelayMs: 3, diskDelayMs });
    return answer;
  };
  const peers = (): Peer[] => [{ id: "B" as NodeId, member, call } as Peer];
  const runFor = (ms: number): void => {
    for (const until = timers.now + ms; timers.now < until;) timers.advance(timers.now + 1_000);
  };
  const epoch = { timers, peers: { all: peers }, active: () => true } as unknown as Epoch;
  run(reportSlowNodes(epoch, (text) => void said.push(text)));
  runFor(10_000);
  expect(said).toEqual([]);
  diskDelayMs = 900;
  runFor(300_000);
  expect(said).toEqual(["node B (127.0.0.1:5002) is slow: writes to its disk take up to 900 ms"]);
  diskDelayMs = 2;
  runFor(70_000);
  diskDelayMs = 400;
  runFor(10_000);
  expect(said).toHaveLength(2);
  diskDelayMs = 2;
  runFor(70_000);
  diskDelayMs = 400;
  member = { ...member, state: "joining" };
  runFor(10_000);
  expect(said).toHaveLength(2);
});
