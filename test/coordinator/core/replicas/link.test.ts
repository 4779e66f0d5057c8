import { expect, test } from "vitest";
import { type Answer, Link } from "../../../../coordinator/core/replicas/link.ts";
import { BATCH_LINE_BYTES, LINK_UNANSWERED_BYTES_MAX } from "../../../../shared/limits.ts";
import type { ClusterId, Incarnation, NodeId } from "../../../../shared/model/record.ts";
import type { DataOp, OpResult } from "../../../../shared/protocol/node-messages.ts";
import { timeoutsOf } from "../../../../coordinator/core/timeouts.ts";
import { Timers } from "../../../../shared/timers.ts";

const TARGET = {
  cluster: "c0000000-0000-4000-8000-000000000001" as ClusterId,
  node: "A" as NodeId,
  incarnation: "a0000000-0000-4000-8000-000000000001" as Incarnation,
  epoch: 1,
};

interface Line {
  readonly id: number;
  readonly ops: readonly { readonly key: string }[];
}

/** A connected link, the lines that it sent, and the result for each key. */
function connected(): { link: Link; sent: Line[]; results: Map<string, OpResult>; ask: (...keys: string[]) => void } {
  const sent: Line[] = [];
  const results = new Map<string, OpResult>();
  const link = new Link("127.0.0.1:5001", {
    timers: new Timers(0),
    send: (_link, _channel, message) => void sent.push(message as Line),
  });
  link.connected("data");
  link.setTarget(TARGET);
  const ask = (...keys: string[]): void => {
    for (const key of keys) {
      const op: DataOp = { op: "read", slot: 0, stamp: [1, 1], key };
      link.enqueue(op, { settled: (_node, result) => void results.set(key, result) });
    }
    link.flush();
  };
  return { link, sent, results, ask };
}

const value = (text: string): Answer => ({ status: "ok", version: [1, 1], value: text });

const keysOf = ({ ops }: Line): string[] => ops.map(({ key }) => key);

test("a line with a write that expires carries the cluster's time", () => {
  const sent: object[] = [];
  const link = new Link("127.0.0.1:5001", {
    timers: new Timers(0),
    heartbeatTime: () => ({ time: 1_000, timeStep: [1, 1] }),
    send: (_link, _channel, message) => void sent.push(message),
  });
  link.connected("data");
  link.setTarget(TARGET);
  for (const expiresAt of [0, 5_000]) {
    const write: DataOp = { op: "write", slot: 0, stamp: [1, 1], key: "a", version: [1, 1], value: "1", expiresAt };
    link.enqueue(write, { settled: () => {} });
    link.flush();
  }
  expect(sent).toMatchObject([{ id: 1 }, { id: 2, time: 1_000, timeStep: [1, 1] }]);
  expect(sent[0]).not.toHaveProperty("time");
});

test("operations that an answer leaves out are sent again until each has its result", () => {
  const { link, sent, results, ask } = connected();
  ask("a", "b", "c");
  link.received({ id: sent[0]?.id, status: "ok", results: [value("1")] });
  expect(sent.map(keysOf)).toEqual([
    ["a", "b", "c"],
    ["b", "c"],
  ]);
  link.received({ id: sent[1]?.id, status: "ok", results: [value("2"), value("3")] });
  expect([...results]).toEqual([
    ["a", value("1")],
    ["b", value("2")],
    ["c", value("3")],
  ]);
  expect(sent).toHaveLength(2);
});

test("operations that were sent again are LOST if the connection closes", () => {
  const { link, sent, results, ask } = connected();
  ask("a", "b");
  link.received({ id: sent[0]?.id, status: "ok", results: [value("1")] });
  link.disconnected("data");
  expect(results.get("b")).toMatchObject({ status: "error", code: "LOST" });
});

test("an answer without any result ends the operations: they are not sent forever", () => {
  const { link, sent, results, ask } = connected();
  ask("a", "b");
  link.received({ id: sent[0]?.id, status: "ok", results: [] });
  expect([...results.values()]).toMatchObject([{ code: "LOST" }, { code: "LOST" }]);
  expect(sent).toHaveLength(1);
});

test("one ok, or one refusal, counts for every operation of the line", () => {
  const { link, sent, results, ask } = connected();
  ask("a", "b");
  link.received({ id: sent[0]?.id, status: "ok" });
  expect([...results.values()]).toMatchObject([{ status: "ok" }, { status: "ok" }]);
  ask("a", "b");
  link.received({ id: sent[1]?.id, status: "error", code: "FENCED", message: "over" });
  expect([...results.values()]).toMatchObject([{ code: "FENCED" }, { code: "FENCED" }]);
});

test("unanswered writes make a node unreachable, and as many listings do not", () => {
  const { link, sent } = connected();
  const lines = LINK_UNANSWERED_BYTES_MAX / BATCH_LINE_BYTES;
  for (let slot = 0; slot < lines; slot++) link.ask({ op: "list", slots: [slot], stamps: [[1, 1]], limit: 1 }, 1_000);
  expect(link.up).toBe(true);
  expect(link.unansweredBytes).toBe(LINK_UNANSWERED_BYTES_MAX);

  const large = "v".repeat(BATCH_LINE_BYTES);
  const write: DataOp = { op: "write", slot: 0, stamp: [1, 1], key: "a", version: [1, 1], value: large, expiresAt: 0 };
  for (let line = 0; line < lines; line++) link.ask(write, 1_000);
  expect(link.up).toBe(false);

  for (const { id } of sent) link.received({ id, status: "ok" });
  expect(link.up).toBe(true);
  expect(link.unansweredBytes).toBe(0);
});

test("large values use a connection of their own in both directions", () => {
  const sent: { readonly channel: string; readonly line: Line & { readonly valueBytesMax?: number } }[] = [];
  const received: string[] = [];
  const link = new Link("127.0.0.1:5001", {
    timers: new Timers(0),
    send: (_link, channel, message) => void sent.push({ channel, line: message as Line }),
  });
  for (const channel of ["data", "bulk"] as const) link.connected(channel);
  link.setTarget(TARGET);
  const write = (key: string, bytes: number): DataOp => {
    return { op: "write", slot: 0, stamp: [1, 1], key, version: [1, 1], value: "v".repeat(bytes), expiresAt: 0 };
  };
  const enqueue = (op: DataOp & { readonly key: string }): void =>
    link.enqueue(op, { settled: (_node, { status }) => void received.push(`${op.key} ${status}`) });
  enqueue(write("large", 100_000) as DataOp & { readonly key: string });
  enqueue(write("small", 1) as DataOp & { readonly key: string });
  for (const key of ["large", "small"]) enqueue({ op: "read", slot: 0, stamp: [1, 1], key });
  link.flush();
  const lines = (): string[] => sent.map(({ channel, line }) => `${channel} ${keysOf(line).join(" ")}`);
  expect(lines()).toEqual(["data small", "data large small", "bulk large"]);
  expect(link.unansweredBytes).toBeGreaterThan(100_000);
  expect(sent[1]?.line.valueBytesMax).toBeLessThan(100_000);
  const tooLarge = { status: "error", code: "TOO_LARGE", message: "" };
  link.received({ id: sent[1]?.line.id, status: "ok", results: [tooLarge, value("1")] });
  expect(received).toEqual(["small ok"]);
  expect(lines()[3]).toBe("bulk large");
  expect(sent[3]?.line.valueBytesMax).toBeUndefined();
  link.received({ id: sent[3]?.line.id, status: "ok", results: [value("v")] });
  expect(received).toEqual(["small ok", "large ok"]);
});

test("reads that an answer has no room for stay on the connection for small values", () => {
  const { link, sent, ask } = connected();
  link.connected("bulk");
  ask("a", "b");
  link.received({ id: sent[0]?.id, status: "ok", results: [value("1")] });
  expect(sent[1]).toMatchObject({ ops: [{ key: "b" }], valueBytesMax: expect.any(Number) as number });
});

test("eight large values are requested at a time, and only those that are still wanted", () => {
  const { link, sent, results } = connected();
  link.connected("bulk");
  for (const key of "abcdefghijk") {
    const settled = (_node: NodeId, result: OpResult): void => void results.set(key, result);
    link.enqueueLarge({ op: "read", slot: 0, stamp: [1, 1], key }, { settled, isWanted: () => key !== "i" });
  }
  const requested = (): string => sent.flatMap(keysOf).join("");
  expect(requested()).toBe("abcdefgh");
  link.received({ id: sent[0]?.id, status: "ok", results: [value("1")] });
  expect(requested()).toBe("abcdefghj");
  expect(results.get("i")).toMatchObject({ code: "CANCELLED" });
  link.disconnected("bulk");
  expect(requested()).toBe("abcdefghjk");
  expect(results.get("j")).toMatchObject({ code: "LOST" });
});

test("a node that owes an answer is silent after a second, but time in which our process was stopped does not count", () => {
  const timers = new Timers(0);
  const link = new Link("127.0.0.1:5001", { timers, send: () => {} });
  link.connected("control");
  expect(link.isSilent(5_000, timeoutsOf())).toBe(false); // it owes nothing
  link.call({ op: "ping" }, 60_000);
  expect([link.isSilent(1_000, timeoutsOf()), link.isSilent(1_001, timeoutsOf())]).toEqual([false, true]);
  link.resetSilence(900);
  expect([link.isSilent(1_900, timeoutsOf()), link.isSilent(1_901, timeoutsOf())]).toEqual([false, true]);
});

test("a node counts as silent if one connection has owed an answer for 12 s, even if it answers on another", () => {
  const timers = new Timers(0);
  const lines: { readonly id: number }[] = [];
  const send = (_link: Link, _channel: string, message: object): void => void lines.push(message as { id: number });
  const link = new Link("127.0.0.1:5001", { timers, send });
  for (const channel of ["data", "control"] as const) link.connected(channel);
  link.setTarget(TARGET);
  link.ask({ op: "roles" }, 60_000);
  for (let now = 0; now <= 12_000; now += 500) {
    timers.advance(now);
    expect(link.isSilent(now, timeoutsOf())).toBe(false);
    link.call({ op: "ping" }, 60_000);
    link.received({ id: lines.at(-1)?.id, status: "ok" });
  }
  expect(link.isSilent(12_001, timeoutsOf())).toBe(true);
  link.received({ id: lines[0]?.id, status: "ok" });
  expect(link.isSilent(12_001, timeoutsOf())).toBe(false);
});

test("reads that a node has put off for large values are asked again in two lines, in their order", () => {
  const { link, sent, ask } = connected();
  ask(..."abcdefg".split(""));
  const leftOut = { status: "error", code: "TOO_LARGE", message: "" };
  link.received({ id: sent[0]?.id, status: "ok", results: [value("small"), leftOut] });
  expect(sent.slice(-2).map(keysOf)).toEqual([
    ["c", "d", "e"],
    ["f", "g"],
  ]);
});
