// Requests whose result depends on what three replicas of the key hold.
import { expect, test } from "vitest";
import type { KeyTask } from "../../../../coordinator/core/sequencer/key-queue.ts";
import { earliestOf } from "../../../../coordinator/core/retries/first-attempt.ts";
import type { Outcome } from "../../../../coordinator/core/sequencer/operation.ts";
import type { AtomicCheck } from "../../../../shared/protocol/atomic.ts";
import type { ReadResult } from "../../../../shared/protocol/node-messages.ts";
import { compare, type Version } from "../../../../shared/model/record.ts";
import { at, DEADLINE_MS, KeyBench, type Update } from "./key-bench.ts";
import { SLOT } from "./one-slot.ts";
import { switchOff } from "../../../simulation/mutants/switches.ts";

const TIME = 1_000_000;

class Replicas extends KeyBench {
  readonly #answering: string;

  /** @param answering The replicas that answer. The others are silent */
  constructor(held: readonly ReadResult[], answering = "AB", withoutRules: readonly string[] = []) {
    super(held, { time: () => TIME, readCacheBytes: 1_000_000 });
    switchOff(withoutRules);
    this.#answering = answering;
  }

  /** How many replicas hold the highest version. */
  get holders(): number {
    const versions = Object.values(this.held).map(({ version }) => version);
    return versions.filter((version) => versions.every((other) => compare(other, version) <= 0)).length;
  }

  /** Executes one request. @param earliest Set if it is a retry */
  carryOut(request: Update, earliest?: Version): Outcome | undefined {
    return this.carryOutAll([request], earliest)[0];
  }

  /** Executes a batch of requests. */
  carryOutAll(requests: readonly Update[], earliest?: Version): readonly (Outcome | undefined)[] {
    const ids = this.waitTogether(requests, earliest);
    this.settle(this.#answering);
    this.after(DEADLINE_MS / 2); // long enough to give up on a silent one
    this.settle(this.#answering);
    return ids.map((id) => this.results[id]);
  }

  waitTogether(requests: readonly Update[], earliest?: Version): readonly number[] {
    const operation = { type: "write", key: "k", slot: SLOT, client: 9 } as const;
    const busy: KeyTask = { operation, answered: false, start: () => undefined };
    const { queues } = this.sequencer.epoch;
    queues.acquire(busy);
    const ids = requests.map((request) =>
      this.update(request, { earliest, operation: earliest === undefined ? "" : "op" }),
    );
    queues.release("k", [busy]);
    return ids;
  }
}

test("C7: a delete reports an absent key only if a quorum agrees", () => {
  const replicas = new Replicas([at(1, "v1"), at(2, null), at(1, "v1")]);
  expect(replicas.carryOut({ op: "delete", found: true })).toMatchObject({ error: { code: "NOT_FOUND" } });
  expect(replicas.holders).toBe(2);
  expect(replicas.held["A"]).toMatchObject({ value: null, origin: [1, 2] });
});

test("C7: a delete that finds a quorum without a value repairs nothing", () => {
  const replicas = new Replicas([at(2, null), at(2, null), at(1, "v1")]);
  expect(replicas.carryOut({ op: "delete", found: true })).toMatchObject({ error: { code: "NOT_FOUND" } });
  expect(replicas.held["A"]).toEqual(at(2, null));
});

test("C7: a delete of a value that only one replica holds takes effect", () => {
  const replicas = new Replicas([at(1, null), at(2, "v2"), at(1, null)]);
  expect(replicas.carryOut({ op: "delete", found: true })).toMatchObject({ answer: { found: true } });
  expect(replicas.held["A"]).toMatchObject({ value: null });
});

test("U1: a retry changes the same value in which it searched for its first attempt", () => {
  const mine = at(1, "1", { version: [2, 1], operation: "op" });
  const replicas = new Replicas([mine, at(1, null), at(1, null)], "BC");
  expect(replicas.carryOut({ op: "increment" }, [2, 0])).toMatchObject({ type: "written", answer: { value: "1" } });
  replicas.settle();
  expect(replicas.held).toMatchObject({ A: { value: "1" }, B: { value: "1" }, C: { value: "1" } });
});

test("C8: the retry of a delete knows that its first attempt found a value", () => {
  const mine = at(1, null, { version: [2, 1], operation: "op" });
  const replicas = new Replicas([mine, mine, mine]);
  const retried = replicas.carryOut({ op: "delete", found: true }, [2, 0]);
  expect(retried).toEqual({ type: "written", version: [2, 1], answer: { found: true } });
});

test("an increment ignores expiresAt, which is none of its fields and is not validated", () => {
  const request = { op: "increment", expiresAt: 1 } as const;
  const replicas = new Replicas([at(1, null), at(1, null), at(1, null)], "ABC");
  replicas.carryOut(request);
  expect(replicas.held["A"]).toMatchObject({ value: "1", expiresAt: 0 });
});

test("C8: a value that is older than the first attempt shows that it has not happened", () => {
  const before = at(5, "7");
  const put = { op: "put", key: "k", value: "8" } as const;
  const outcomeAfter = (retry: Parameters<typeof earliestOf>[0], checks?: readonly AtomicCheck[]): unknown =>
    new Replicas([before, before, before]).carryOut(put, earliestOf(retry, checks));
  const unknown = { type: "error", error: { code: "TIMEOUT" } };
  expect(outcomeAfter({ firstEpoch: 1, firstAfter: "1.5" })).toMatchObject({ type: "written" });
  expect(outcomeAfter({ firstEpoch: 1, ifVersion: "1.5" })).toMatchObject({ type: "written" });
  expect(outcomeAfter({ firstEpoch: 1 }, [{ key: "other", version: "1.9" }])).toMatchObject({ type: "written" });
  expect(outcomeAfter({ firstEpoch: 1, firstAfter: "1.4" })).toMatchObject(unknown);
  expect(outcomeAfter({ firstEpoch: 1 })).toMatchObject(unknown);
});

/** An increment whose first attempt went to the leader of epoch 1, after version 1.5. */
function retryIncrement(replicas: Replicas, operation: string): Outcome | undefined {
  replicas.sequencer.epoch.takeover.arrived({ operation, firstEpoch: 1 });
  const id = replicas.update({ op: "increment" }, { operation, earliest: [1, 6] });
  replicas.settle();
  return replicas.results[id];
}

test("C8: what a key had before this leader counts for all retries, whatever becomes of other writes", () => {
  const before = at(5, "7");
  const replicas = new Replicas([before, before, before], "ABC");
  expect(retryIncrement(replicas, "a:1")).toMatchObject({ answer: { value: "8" } });
  expect(retryIncrement(replicas, "b:1")).toMatchObject({ answer: { value: "9" } });
  replicas.update({ op: "increment" }, { operation: "c:1" });
  replicas.after(DEADLINE_MS); // no replica answers
  replicas.settle();
  expect(retryIncrement(replicas, "d:1")).toMatchObject({ answer: { value: "11" } });
});

test.each([
  ["counts only once a quorum has replaced it", [], { error: { code: "TIMEOUT" } }],
  ["would count too early without C8-before", ["C8-before"], { answer: { value: "1" } }],
])("C8: what a key had before this leader %s", (_name, withoutRules, last) => {
  const before = at(5, "7");
  const replicas = new Replicas([before, before, at(6, "8", { operation: "a:1" })], "ABC", withoutRules);
  replicas.update({ op: "increment" }, { operation: "b:1" });
  replicas.answerReads();
  replicas.refuse("ABC", "OVERLOADED");
  replicas.sequencer.epoch.ticks.interrupt(new Set([replicas.slot.slot]));
  const read = replicas.get({ level: "all" });
  replicas.put("0");
  replicas.settle();
  expect(replicas.results[read]).toMatchObject({ value: "8" });
  expect(retryIncrement(replicas, "a:1")).toMatchObject(last);
});

test("C8: if a retry is refused, its first attempt can never appear later", () => {
  const mine = at(1, "mine", { version: [2, 1], operation: "op" });
  const replicas = new Replicas([mine, at(1, "theirs"), at(1, "theirs")], "BC");
  const refused = replicas.carryOut({ op: "put", value: "mine", ifAbsent: true }, [2, 0]);
  expect(refused).toMatchObject({ error: { code: "CONDITION_FAILED", details: { version: "1.1" } } });
  for (const node of ["B", "C"]) {
    const { version, origin, value } = replicas.held[node] as ReadResult;
    expect(compare(version, mine.version)).toBeGreaterThan(0);
    expect({ origin, value }).toEqual({ origin: [1, 1], value: "theirs" });
  }
});

test("C7: a condition fails only if a quorum agrees on the value", () => {
  const replicas = new Replicas([at(1, "v1"), at(2, "v2"), at(1, "v1")]);
  const refused = replicas.carryOut({ op: "put", ifVersion: "1.1", value: "new" });
  expect(refused).toMatchObject({ error: { code: "CONDITION_FAILED", details: { version: "1.2" } } });
  expect(replicas.holders).toBe(2);
});

test("C7: the leader asks no replica for a cached value, unless the condition fails", () => {
  const replicas = new Replicas([at(5, "7"), at(5, "7"), at(5, "7")], "ABC");
  expect(replicas.carryOut({ op: "increment" })).toMatchObject({ answer: { value: "8" } });
  replicas.update({ op: "put", value: "new", ifVersion: "3.1" });
  expect(replicas.writing).toHaveLength(3);
  replicas.settle();
  replicas.held["A"] = replicas.held["B"] = at(9, "unknown to the leader", { version: [4, 1] });
  expect(replicas.carryOut({ op: "put", value: "x", ifVersion: "3.1" })).toMatchObject({
    error: { code: "CONDITION_FAILED", details: { version: "4.1" } },
  });
});

test("U3: batched updates are sent once, and each gets its own answer", () => {
  const replicas = new Replicas([at(1, "7"), at(1, "7"), at(1, "7")]);
  const increment = { op: "increment", max: "9" } as const;
  expect(replicas.carryOutAll([increment, increment, increment])).toMatchObject([
    { version: [3, 1], answer: { value: "8", applied: true } },
    { version: [3, 2], answer: { value: "9", applied: true } },
    { version: [3, 2], answer: { value: "9", applied: false } },
  ]);
  expect(replicas.writing).toEqual(["C 3.2=9"]);
});

test("U3: a refusal that depends on earlier updates is not answered if these fail", () => {
  const replicas = new Replicas([at(1, "8"), at(1, "8"), at(1, "8")]);
  const increment = { op: "increment", max: "9" } as const;
  const [first, second] = replicas.waitTogether([increment, increment]) as [number, number];
  replicas.answer("ABC");
  replicas.answer("A");
  expect(replicas.outcomes).toEqual({});
  replicas.after(DEADLINE_MS + 10);
  expect(replicas.outcomes).toEqual({ [first]: "TIMEOUT", [second]: "NO_QUORUM" });
});

test("E3: a condition finds an expired key absent only when a quorum has its tombstone", () => {
  const expired = at(1, "old", { expiresAt: TIME - 1 });
  const replicas = new Replicas([expired, expired, expired]);
  const refused = replicas.carryOut({ op: "put", value: "new", ifVersion: "1.1" });
  expect(refused).toMatchObject({ error: { code: "CONDITION_FAILED" } });
  expect(replicas.held).toMatchObject({ A: { value: null }, B: { value: null } });
});

test("U2: a retry finds its first attempt even if the value has expired", () => {
  const mine = at(1, "1", { version: [2, 1], operation: "op", expiresAt: TIME - 1 });
  const replicas = new Replicas([mine, mine, mine]);
  const again = replicas.carryOut({ op: "increment", ttlMs: 5 }, [2, 0]);
  expect(again).toMatchObject({ version: [2, 1], answer: { value: "1", applied: true } });
  expect(replicas.held["A"]).toEqual(mine);
});

test("E4: an update finds nothing if one that waited with it has set an expiry in the past", () => {
  const after = (request: Update): readonly unknown[] => {
    const replicas = new Replicas([at(1, "5"), at(1, "5"), at(1, "5")]);
    const [expired, outcome] = replicas.carryOutAll([{ op: "expire", expiresAt: 1 }, request]);
    expect(expired).toMatchObject({ type: "written" });
    return [outcome, replicas.held["A"]?.value];
  };
  expect(after({ op: "increment" })).toMatchObject([{ answer: { value: "1" } }, "1"]);
  expect(after({ op: "append", value: "x" })).toMatchObject([{ answer: { bytes: 1 } }, "x"]);
  expect(after({ op: "put", value: "x", ifAbsent: true })).toMatchObject([{ type: "written" }, "x"]);
  expect(after({ op: "put", value: "x", keepTtl: true, previous: true })).toMatchObject([
    { answer: { previous: null } },
    "x",
  ]);
  const refused = (code: string): object => [{ type: "error", error: { code } }, null];
  expect(after({ op: "put", value: "x", ifValue: "5" })).toMatchObject(refused("CONDITION_FAILED"));
  expect(after({ op: "delete", found: true })).toMatchObject(refused("NOT_FOUND"));
  expect(after({ op: "expire", ttlMs: null })).toMatchObject(refused("NOT_FOUND"));
});
