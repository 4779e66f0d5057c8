// The parts of the client that need no connection: retries, building lines, and the form of values.
import { inspect } from "node:util";
import { expect, test, vi } from "vitest";
import {
  type ClientMessage,
  LINE_OPS_MAX,
  LineBuilder,
  type LineKind,
  operationRow,
  operationJson,
  requestOf,
  type UpdateMessage,
} from "../../../../shared/client/connection/wire.ts";
import { Entry } from "../../../../shared/client/values/entry.ts";
import { wireValue } from "../../../../shared/client/values/options.ts";
import { backoffMs } from "../../../../shared/client/waits/deadline.ts";
import { type AtomicMessage, AttemptHistory, RetryBudget } from "../../../../shared/client/requests/retries/retry.ts";
import { type ErrorCode, KvError } from "../../../../shared/errors.ts";
import { lineBytesMax } from "../../../../shared/limits.ts";
import { LEVELS } from "../../../../shared/protocol/operations.ts";
import type { WireValue } from "../../../../shared/model/record.ts";
import { asRequested } from "../../../support/compact-line.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const error = (code: ErrorCode): KvError => new KvError(code, code);
const TEXTS = ["a", '"', "\\", "\n", "\u0000", "\u001f", "\u007f", "ä", "€", "😀", "\u2028", "\ud800"];
const pick = <T>(choices: readonly T[], random: () => number): T => choices[Math.floor(random() * choices.length)] as T;
const put = { op: "put", key: "k", value: "1", operation: "c:1" } as const;

test("C8: a retry says when the first attempt was sent that may have had an effect", () => {
  const operation = new AttemptHistory(put);
  operation.failed(error("OVERLOADED"), "3.7");
  expect([operation.message, operation.mayHaveHappened]).toEqual([put, false]);
  operation.failed(error("LOST"), "4.7");
  expect(operation.mayHaveHappened).toBe(true);
  expect(operation.message).toEqual({ ...put, firstEpoch: 4, firstAfter: "4.7" });
  operation.failed(error("NOT_LEADER"), "5.7");
  expect(operation.message).toEqual({ ...put, firstEpoch: 4, firstAfter: "4.7" });
});

test("C8: a lost write is not retried if its epoch is unknown", () => {
  expect(new AttemptHistory(put).failed(error("LOST"), "0.0").kind).toBe("fail");
  expect(new AttemptHistory({ op: "get", key: "k" }).failed(error("LOST"), "0.0").kind).toBe("retry");
});

test("C8: after a lost attempt the outcome stays unknown, unless the condition turns out to be false", () => {
  const operation = new AttemptHistory(put);
  operation.failed(error("LOST"), "3.7");
  expect(operation.finalError(error("OVERLOADED")).outcome).toBe("unknown");
  expect(operation.finalError(error("NO_LEADER")).outcome).toBe("unknown");
  expect(operation.finalError(error("CONDITION_FAILED")).outcome).toBe("failed");
  expect(operation.finalError(error("NOT_FOUND")).code).toBe("NOT_FOUND");
});

test("a lost transaction that only checks is sent again like a read", () => {
  const atomic = { op: "atomic", checks: [{ key: "k", version: null }], changes: [] } as const;
  const operation = new AttemptHistory<AtomicMessage>(atomic);
  operation.failed(error("LOST"), "3.7");
  expect([operation.mayHaveHappened, operation.message]).toEqual([false, atomic]);
});

test("a change of the leader does not count as an attempt", () => {
  const operation = new AttemptHistory(put);
  for (let n = 0; n < 10; n++)
    expect(operation.failed(error("NOT_LEADER"), "3.7")).toEqual({ kind: "find leader", times: n + 1 });
  expect(operation.failed(error("OVERLOADED"), "3.7")).toEqual({ kind: "retry", times: 1 });
  expect(operation.failed(error("OVERLOADED"), "3.7")).toEqual({ kind: "retry", times: 2 });
  expect(operation.failed(error("OVERLOADED"), "3.7").kind).toBe("fail");
});

test("after 1,000 retries, the budget allows one retry for every ten operations", () => {
  const budget = new RetryBudget();
  let saved = 0;
  while (budget.spend()) saved++;
  for (let n = 0; n < 105; n++) budget.earn();
  let earned = 0;
  while (budget.spend()) earned++;
  expect([saved, earned]).toEqual([1_000, 10]);
});

test("the delay before a retry is random, up to a limit that doubles until it is a second", () => {
  const random = vi.spyOn(Math, "random").mockReturnValue(0.5);
  expect([1, 2, 3, 20].map(backoffMs)).toEqual([25, 50, 100, 500]);
  random.mockReturnValue(0);
  expect(backoffMs(5)).toBe(0);
  random.mockRestore();
});

test("lines keep the order and their maximum length, and only have operations that can share a line", () => {
  const random = seededRandom(SEED);
  const kinds: readonly LineKind[] = ["alone", "objects", { time: ',"timeoutMs":1,' }, { time: ',"timeoutMs":2,' }];
  for (let round = 0; round < 200; round++) {
    let kind: LineKind = "objects";
    const pieces = Array.from({ length: Math.floor(random() * 50) }, (_, n) => {
      if (random() < 0.2) kind = pick(kinds, random);
      const x = pick(["x", "ä", "€", "😀"], random).repeat(Math.floor(random() * 300));
      return { kind, text: typeof kind === "object" ? `${n},"k","${x}","c:1"` : `{"n":${n},"x":"${x}"}` };
    });
    let ids = 123_456_789;
    const cutter = new LineBuilder(4_000, () => ids++, 0);
    const lineOf = pieces.map(({ text, kind: as }) => cutter.add(text, as));
    const lines = cutter.end();
    for (const line of lines) expect(Buffer.byteLength(line), `seed ${SEED}`).toBeLessThanOrEqual(4_000);
    const inLines = lines.map((line) => JSON.parse(line) as SentLine);
    expect(inLines.flatMap(textsIn), `seed ${SEED}`).toEqual(pieces.map(({ text }) => text));
    for (const line of inLines) {
      expect(line).toMatchObject({ at: 0 });
      if (line.ops === undefined && line.rows === undefined) continue;
      const there = pieces.filter((_, index) => lineOf[index] === line.id);
      expect(
        there.map(({ text }) => text),
        `seed ${SEED}`,
      ).toEqual(textsIn(line));
      const time = `,"timeoutMs":${line.timeoutMs},`;
      const shared = line.rows === undefined ? "objects" : { time };
      for (const { kind: as } of there) expect(as, `seed ${SEED}`).toEqual(shared);
    }
  }
});

interface SentLine {
  readonly id?: number;
  readonly timeoutMs?: number;
  readonly ops?: readonly unknown[];
  readonly rows?: readonly unknown[];
}

/** The operations of a line, in the form in which they were added. */
function textsIn(line: SentLine): string[] {
  const { ops, rows } = line;
  if (rows === undefined) return (ops ?? [{ ...line, at: undefined }]).map((op) => JSON.stringify(op));
  return rows.flatMap((_, at) => (at % 4 === 0 ? [JSON.stringify(rows.slice(at, at + 4)).slice(1, -1)] : []));
}

test("a line has a maximum number of operations and of bytes", () => {
  const many = new LineBuilder(2 ** 20, () => 1, 0);
  for (let n = 0; n <= LINE_OPS_MAX; n++) many.add('{"id":1}', "objects");
  expect(many.end().map((line) => (JSON.parse(line) as { ops?: unknown[] }).ops?.length)).toEqual([
    LINE_OPS_MAX,
    undefined,
  ]);
  const long = `{"x":"${"x".repeat(3_000)}"}`;
  const few = new LineBuilder(2 * long.length + 150, () => 1, 0);
  for (let n = 0; n < 3; n++) few.add(long, "objects");
  expect(few.end().map(({ length }) => length > 2 * long.length)).toEqual([true, false]);
});

test("the text of an operation means the same as its message, with any characters", () => {
  const random = seededRandom(SEED);
  const text = (): string => Array.from({ length: 1 + Math.floor(random() * 8) }, () => pick(TEXTS, random)).join("");
  const maybe = <T>(value: T): T | undefined => (random() < 0.5 ? value : undefined);
  for (let round = 0; round < 2_000; round++) {
    const consistency = maybe(pick(LEVELS, random));
    const write = { key: text(), consistency, ttlMs: maybe(5_000), operation: "c:1" };
    const ifVersion = maybe({ ifVersion: "3.1" });
    const value = random() < 0.3 ? { base64: "AP/+" } : text();
    const messages: ClientMessage[] = [
      { op: "put", value, more: ifVersion, ...write },
      { op: "delete", value: undefined, more: { found: true, ...ifVersion }, ...write },
      { op: "increment", value: undefined, more: { by: "2" }, ...write },
      { op: "get", key: text(), consistency },
      { op: "scan", prefix: text() },
    ];
    for (const message of messages) {
      const meant = JSON.parse(JSON.stringify(requestOf(message))) as Record<string, unknown>;
      expect(JSON.parse(`{${operationJson(message)}`), `seed ${SEED}`).toEqual(meant);
      // compact.test.ts has the rows of increments.
      const fields = message.op === "increment" ? undefined : operationRow(message);
      const { rows } = asRequested({ id: 7, ...meant });
      if (fields !== undefined) expect(JSON.parse(`[7,${fields}]`), `seed ${SEED}`).toEqual(rows);
    }
  }
});

test("the longest value fits into a line with any characters, and can be read again", () => {
  const bytesMax = 1024 * 1024;
  for (const character of ["a", "\u0000", '"', "ä", "€", "😀"]) {
    const text = character.repeat(Math.floor(bytesMax / Buffer.byteLength(character)));
    const key = "\u0000".repeat(1024);
    const message = { op: "put", key, value: wireValue(text, bytesMax), operation: "o" } as UpdateMessage;
    const line = `{${operationJson(message, { valueBytesMax: bytesMax })}`;
    expect(Buffer.byteLength(line), JSON.stringify(character)).toBeLessThanOrEqual(lineBytesMax(bytesMax));
    const { value } = JSON.parse(line) as { readonly value: WireValue };
    expect(new Entry({ key, version: "3.1", value }).text() === text).toBe(true);
  }
});

test("if a value is a part of a larger buffer, only that part is sent", () => {
  const value = wireValue(Uint8Array.of(9, 1, 2, 3, 9).subarray(1, 4), 10);
  expect(new Entry({ key: "k", version: "3.1", value, stale: false }).bytes).toEqual(Uint8Array.of(1, 2, 3));
});

test("bytes that are not UTF-8 cannot be read as text", () => {
  const entry = new Entry({ key: "k", version: "3.1", value: { base64: "/w==" }, stale: false });
  expect(() => entry.text()).toThrow(/not UTF-8/);
  expect(new Entry({ key: "k", version: "3.1", value: { base64: "77u/YQ==" }, stale: false }).text()).toBe("\ufeffa");
});

test("an entry that is printed shows its value", () => {
  const entry = new Entry({ key: "k", version: "3.1", value: "hello" });
  expect(inspect(entry)).toBe("{ key: 'k', value: 'hello', version: '3.1' }");
  expect(JSON.stringify(entry)).toBe('{"key":"k","value":"hello","version":"3.1"}');
});
