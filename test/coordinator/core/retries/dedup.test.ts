import { expect, test } from "vitest";
import { OPERATIONS_REMEMBERED_MAX, OPERATIONS_REMEMBERED_MS } from "../../../../shared/limits.ts";
import { KvError } from "../../../../shared/errors.ts";
import type { WriteOutcome } from "../../../../coordinator/core/sequencer/operation.ts";
import { DedupTable } from "../../../../coordinator/core/retries/dedup.ts";

function written(n: number): WriteOutcome {
  return { type: "written", version: [1, n] };
}

const FAILED = new KvError("NO_QUORUM", "nothing was sent");
const UNKNOWN = new KvError("TIMEOUT", "may or may not have happened");

function begin(remembered: DedupTable, id: string, now: number): WriteOutcome | "begun" | "waits" {
  if (remembered.begin(id, now, false) !== "known") return "begun";
  let received: WriteOutcome | undefined;
  remembered.join(id, (outcome) => (received = outcome));
  return received ?? "waits";
}

function carriedOut(remembered: DedupTable, id: string, now: number): void {
  remembered.begin(id, now, false);
  remembered.end(id, written(now));
}

test("C8: a retry waits for the attempt that is running, and gets its outcome", () => {
  const remembered = new DedupTable(7);
  expect(begin(remembered, "a", 0)).toBe("begun");
  let received: WriteOutcome | undefined;
  expect(remembered.begin("a", 1, false)).toBe("known");
  remembered.join("a", (outcome) => (received = outcome));
  remembered.end("a", written(7));
  expect(received).toEqual(written(7));
  expect(begin(remembered, "a", 2)).toEqual(written(7));
});

test("C8: an operation that failed may be tried again, and is then remembered from that time on", () => {
  const remembered = new DedupTable(7);
  expect(begin(remembered, "a", 0)).toBe("begun");
  remembered.end("a", { type: "error", error: FAILED });
  carriedOut(remembered, "a", 10);
  expect(begin(remembered, "a", OPERATIONS_REMEMBERED_MS + 6)).toEqual(written(10));
});

test("C8: an outcome is remembered for one to two minutes", () => {
  const remembered = new DedupTable(7);
  const half = OPERATIONS_REMEMBERED_MS / 2;
  carriedOut(remembered, "a", 0);
  for (let now = half; now <= OPERATIONS_REMEMBERED_MS; now += half) {
    carriedOut(remembered, `b ${now}`, now);
    expect(begin(remembered, "a", now)).toEqual(written(0));
  }
  carriedOut(remembered, "c", OPERATIONS_REMEMBERED_MS + 1);
  expect(begin(remembered, "a", OPERATIONS_REMEMBERED_MS + 2)).toEqual(written(0));
  carriedOut(remembered, "d", 2 * OPERATIONS_REMEMBERED_MS + 2);
  expect(begin(remembered, "a", 2 * OPERATIONS_REMEMBERED_MS + 3)).toBe("begun");
});

test("C8: a full table always remembers the latest half of its maximum", () => {
  const remembered = new DedupTable(7);
  const turns = OPERATIONS_REMEMBERED_MAX * 2 + 7;
  for (let n = 0; n < turns; n++) carriedOut(remembered, `op ${n}`, n / 1000);
  expect(begin(remembered, `op ${turns - OPERATIONS_REMEMBERED_MAX / 2}`, turns / 1000)).not.toBe("begun");
  expect(begin(remembered, `op ${turns - OPERATIONS_REMEMBERED_MAX - 1}`, turns / 1000)).toBe("begun");
});

test("C8: an operation that is running is never evicted", () => {
  const remembered = new DedupTable(7);
  expect(begin(remembered, "slow", 0)).toBe("begun");
  for (let n = 0; n < OPERATIONS_REMEMBERED_MAX * 2; n++) carriedOut(remembered, `op ${n}`, 1);
  expect(begin(remembered, "slow", 2)).toBe("waits");
  expect(begin(remembered, "slow", 3 * OPERATIONS_REMEMBERED_MS)).toBe("waits");
  remembered.end("slow", { type: "error", error: FAILED });
  expect(begin(remembered, "slow", 3 * OPERATIONS_REMEMBERED_MS)).toBe("begun");
});

test("C8: outcomes of an earlier epoch keep their epoch and their whole answer", () => {
  const remembered = new DedupTable(7);
  carriedOut(remembered, "plain", 5);
  remembered.begin("delete", 6, false);
  remembered.end("delete", { type: "written", version: [1, 6], answer: { found: true } });
  remembered.begin("later", 7, false);
  remembered.end("later", { type: "written", version: [4, 7] });
  expect(begin(remembered, "plain", 8)).toEqual(written(5));
  expect(begin(remembered, "delete", 8)).toEqual({ type: "written", version: [1, 6], answer: { found: true } });
  expect(begin(remembered, "later", 8)).toEqual({ type: "written", version: [4, 7] });
});

test("C8: after an unknown outcome every attempt is a retry until one succeeds (seed 641397)", () => {
  const remembered = new DedupTable(7);
  const attempt = (now: number, retried = false): string => remembered.begin("a", now, retried);
  expect(attempt(0)).toBe("first");
  remembered.end("a", { type: "error", error: FAILED });
  expect(attempt(1)).toBe("first");
  remembered.end("a", { type: "error", error: UNKNOWN });
  expect(attempt(2)).toBe("retry");
  remembered.end("a", { type: "error", error: FAILED });
  expect(attempt(OPERATIONS_REMEMBERED_MS + 1)).toBe("retry"); // after a rotation
  remembered.end("a", written(9));
  expect(attempt(OPERATIONS_REMEMBERED_MS + 2)).toBe("known");
});

test("C8: an attempt is a retry if the client says so, and so are all attempts after it", () => {
  const remembered = new DedupTable(7);
  expect(remembered.begin("a", 0, true)).toBe("retry");
  expect(begin(remembered, "a", 1)).toBe("waits");
  remembered.end("a", { type: "error", error: FAILED });
  expect(remembered.begin("a", 2, false)).toBe("retry");
});

test("C8: every kind of outcome survives the growth of the table, and a rotation", () => {
  const remembered = new DedupTable(7);
  const outcomeOf = (n: number): WriteOutcome | "begun" | "waits" => {
    const plain = { type: "written", version: [n + 1, 2 ** 40 + n] } as const;
    const longest = { previous: "v".repeat(64) };
    return ([plain, { ...plain, answer: longest }, { ...plain, replicas: [] }, "waits", "begun"] as const)[n % 5]!;
  };
  const ids = Array.from({ length: 1_100 }, (_, n) => `${"語".repeat(n % 60)}${n}`);
  for (const [n, id] of ids.entries()) {
    const outcome = outcomeOf(n);
    remembered.begin(id, 0, false);
    if (outcome !== "waits") remembered.end(id, outcome === "begun" ? { type: "error", error: FAILED } : outcome);
  }
  const found = ids.map((id) => begin(remembered, id, OPERATIONS_REMEMBERED_MS + 1));
  expect(found).toEqual(ids.map((_, n) => outcomeOf(n)));
});

test("C8: all retries that wait get the outcome, and one whose answer is too long to keep has to search", () => {
  const remembered = new DedupTable(7);
  const long: WriteOutcome = { type: "written", version: [1, 1], answer: { previous: "v".repeat(65) } };
  const received: WriteOutcome[] = [];
  remembered.begin("a", 0, false);
  for (let retry = 0; retry < 3; retry++) remembered.join("a", (outcome) => void received.push(outcome));
  remembered.end("a", long);
  expect(remembered.begin("a", 1, false)).toBe("retry");
  remembered.end("a", written(2));
  expect(received).toEqual([long, long, long]);
});
