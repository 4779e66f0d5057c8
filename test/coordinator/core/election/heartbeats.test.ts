// C10: since when a leader counts as confirmed, whichever voters answer, and in whichever order.
import { equal } from "node:assert/strict";
import { expect, test } from "vitest";
import { Future } from "../../../../coordinator/core/coroutine.ts";
import { type EtcdAnswer, EtcdCalls, type EtcdRequest } from "../../../../coordinator/core/election/etcd-calls.ts";
import { Heartbeats, type HeartbeatsHost } from "../../../../coordinator/core/election/heartbeats.ts";
import { timeoutsOf } from "../../../../coordinator/core/timeouts.ts";
import { HEARTBEAT_MS, TAKEOVER_GRACE_MS } from "../../../../shared/limits.ts";
import { Timers } from "../../../../shared/timers.ts";
import { tuples } from "../../../models/subsets.ts";

const timeouts = timeoutsOf();
const OK = { status: "ok", ballot: [1, 1] };

/** A, B and C vote, and D is only a member. */
function bench() {
  const timers = new Timers(0);
  const members = ["A", "B", "C", "D"].map((id) => ({ id, address: id, kind: "node" }));
  const sent = new Map<string, Future<object>>();
  const heartbeat = (_state: object, { id }: { id: string }): Future<object> => {
    const answer = new Future<object>();
    sent.set(`${id} ${timers.now}`, answer);
    return answer;
  };
  const seen = { resumed: 0 };
  const heartbeats = new Heartbeats({
    timers,
    timeouts,
    voters: { heartbeat },
    stateLog: { state: { members, voters: members.slice(0, 3) }, ballot: [1, 1] },
    time: { known: true, sleptAt: -Infinity, adjust: () => 0, heartbeatTime: () => ({}), recordReport: () => {} },
    leading: { active: () => true },
    resumed: () => seen.resumed++,
    answered: () => {},
  } as unknown as HeartbeatsHost);
  const sendAt = (now: number): void => {
    timers.advance(now);
    heartbeats.sendAll();
  };
  const answer = (id: string, sentAt: number, body: object = OK): void => sent.get(`${id} ${sentAt}`)?.resolve(body);
  return { timers, heartbeats, seen, sendAt, answer };
}

test("it is confirmed since the newest heartbeat that a majority of the voters has answered", () => {
  for (const latest of tuples([0, 100, 200], 3)) {
    const { timers, heartbeats, sendAt, answer } = bench();
    for (const now of [100, 200]) sendAt(now);
    timers.advance(300);
    answer("D", 200);
    for (const [at, id] of ["A", "B", "C"].entries())
      for (const sentAt of [200, 100])
        answer(id, sentAt, sentAt <= latest[at]! ? OK : { status: "error", code: "OVERLOADED" });
    equal(heartbeats.unconfirmedMs, 300 - latest.toSorted((one, other) => one - other)[1]!);
  }
});

test("without a majority it pauses, names the silent voters for a while, and resumes once", () => {
  const { timers, heartbeats, seen, sendAt, answer } = bench();
  const at = (now: number): Heartbeats => {
    sendAt(now);
    answer("A", now);
    return heartbeats;
  };
  const { holdMs, lostMs } = timeouts;
  expect(at(3 * HEARTBEAT_MS).unreached(0)).toBeUndefined();
  expect(at(3 * HEARTBEAT_MS + 1).unreached(0)).toEqual(["B", "C"]);
  expect(heartbeats.unreached(-1), "no standby has outlived the majority").toBeUndefined();
  expect([at(holdMs).paused, at(holdMs + 1).paused]).toEqual([false, true]);
  expect([at(lostMs - 1).hasMajority, at(lostMs).isLost, at(lostMs + 1).isLost]).toEqual([true, false, true]);
  expect(at(lostMs + TAKEOVER_GRACE_MS).unreached(0)).toEqual(["B", "C"]);
  expect(at(lostMs + TAKEOVER_GRACE_MS + 1).unreached(0)).toBeUndefined();
  answer("B", holdMs);
  expect([heartbeats.paused, heartbeats.answers("B"), seen.resumed], "after a late answer").toEqual([true, false, 0]);
  heartbeats.confirmed(timers.now);
  expect([heartbeats.paused, heartbeats.hasMajority, seen.resumed], "after etcd's").toEqual([false, false, 1]);
  answer("B", timers.now);
  expect([heartbeats.hasMajority, heartbeats.answers("B"), seen.resumed]).toEqual([true, true, 1]);
});

test("a problem of etcd lasts until it stores something, and a fresh read reports none", () => {
  const calls = new EtcdCalls(() => {});
  const silent = { type: "silent", message: "down" } as const;
  const steps: [EtcdRequest, EtcdAnswer, string | undefined][] = [
    [{ op: "read", keys: [], isFresh: true }, silent, undefined],
    [{ op: "read", keys: [] }, silent, "down"],
    [{ op: "read", keys: [] }, { type: "entries", entries: [] }, "down"],
    [{ op: "keepAlive", lease: "1" }, { type: "lease", lease: "1" }, "down"],
    [{ op: "grant", seconds: 1 }, { type: "lease", lease: "1" }, undefined],
    [{ op: "grant", seconds: 1 }, silent, "down"],
    [{ op: "change", expected: [], puts: [], otherwise: [] }, { type: "changed", revision: 1 }, undefined],
  ];
  for (const [at, [request, answer, problem]] of steps.entries()) {
    const future = calls.call(request);
    calls.answered(at + 1, answer);
    expect([future.done, calls.problem], `step ${at}`).toEqual([true, problem]);
  }
});
