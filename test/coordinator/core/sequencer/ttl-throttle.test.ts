// E8: while expiry is far behind, writes with a TTL are answered at the pace of the sweep.
import { expect, test } from "vitest";
import {
  failed,
  MAINTENANCE,
  ownWrite,
  type WriteOperation,
  type WriteOutcome,
} from "../../../../coordinator/core/sequencer/operation.ts";
import { Ticks } from "../../../../coordinator/core/sequencer/ticks.ts";
import { TtlThrottle } from "../../../../coordinator/core/sequencer/ttl-throttle.ts";
import { KvError } from "../../../../shared/errors.ts";
import { Timers } from "../../../../shared/timers.ts";

const WRITTEN: WriteOutcome = { type: "written", version: [1, 1] };

function subject(lateMs: number) {
  const timers = new Timers(0);
  const ticks = new Ticks(timers);
  const throttle = new TtlThrottle(timers, ticks);
  throttle.swept(0, lateMs);
  const answered: string[] = [];
  const write = (key: string, fields: Partial<WriteOperation> = {}, outcome = WRITTEN): void => {
    const plain = ownWrite({ client: MAINTENANCE, key, slot: 0, value: "v", startedAt: 0, deadline: 60_000 });
    const operation = { ...plain, ttlMs: 1_000, ...fields };
    throttle.replyTo(operation, () => answered.push(key))(outcome, operation);
  };
  const runUntil = (time: number): void => {
    while (timers.now < time) timers.advance(timers.now + 10);
  };
  return { throttle, ticks, answered, write, runUntil };
}

test("nothing waits while the sweep is less than ten seconds late", () => {
  const { answered, write } = subject(9_000);
  write("a");
  expect(answered).toEqual(["a"]);
});

test("writes without a TTL and failures never wait", () => {
  const { answered, write } = subject(60_000);
  write("waits");
  write("lasting", { ttlMs: 0 });
  write("failed", {}, failed(new KvError("CONDITION_FAILED", "it exists")));
  expect(answered).toEqual(["lasting", "failed"]);
});

test("the later the sweep is, the fewer writes a deleted key lets through, in their order", () => {
  const { throttle, answered, write } = subject(20_000);
  for (const key of "abcdefgh") write(key);
  throttle.swept(4, 20_000);
  expect(answered.join("")).toBe("ab");
  throttle.swept(4, 40_000);
  expect(answered.join("")).toBe("abc");
  throttle.swept(0, 0);
  expect(answered.join("")).toBe("abcdefgh");
});

test("an answer waits for at most a second, or half of the time until its deadline", () => {
  const { answered, write, runUntil } = subject(60_000);
  write("patient");
  write("hasty", { deadline: 200 });
  runUntil(110);
  expect(answered).toEqual(["hasty"]);
  runUntil(1_010);
  expect(answered).toEqual(["hasty", "patient"]);
});

test("the end of the leadership sends the answers that wait", () => {
  const { ticks, answered, write } = subject(60_000);
  write("a");
  ticks.end(() => new KvError("LOST", "deposed"));
  expect(answered).toEqual(["a"]);
});
