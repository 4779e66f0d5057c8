// Updates of a key with a large value.
import { expect, test } from "vitest";
import { LINK_UNANSWERED_BYTES_MAX, VALUE_BYTES_MAX_CEILING } from "../../../../shared/limits.ts";
import { Encoded } from "../../../../shared/model/record.ts";
import { at, DEADLINE_MS, KeyBench } from "./key-bench.ts";

test("an update reads a large value from one replica, once a quorum has reported the same version", () => {
  const bench = new KeyBench();
  bench.isLarge = true;
  const id = bench.update({ op: "append", value: "!" });
  bench.answer("A");
  expect(bench.sendingLarge).toBe("");
  bench.answer("BC");
  expect(bench.sendingLarge).toHaveLength(1);
  bench.settle();
  expect(bench.outcomes[id]).toBe("3.1");
  expect(bench.held["A"]).toMatchObject({ value: "before!" });
});

test.each([
  [{ op: "put", value: "decoded", ifPresent: true }, "as it has arrived"],
  [{ op: "append", value: "!" }, "before!"],
] as const)("%j with a large value writes %j", (update, written) => {
  const bench = new KeyBench();
  const encoded = new Encoded({ pieces: [], isText: true, valueBytes: 20_000, decode: () => "as it has arrived" });
  bench.update(update, { encoded });
  bench.answerReads();
  expect(bench.writing).toContain(`A 3.1=${written}`);
});

test("an update fails if no replica sends the large value in time", () => {
  const bench = new KeyBench();
  bench.isLarge = true;
  const id = bench.update({ op: "append", value: "!" });
  bench.answer("AB");
  bench.after(DEADLINE_MS + 20);
  expect(bench.sendingLarge).toBe("AB");
  expect(bench.outcomes[id]).toBe("NO_QUORUM");
});

test("updates fetch no more large values while the replicas have not stored those before", () => {
  const bench = new KeyBench(Array.from({ length: 3 }, () => at(0, "v".repeat(VALUE_BYTES_MAX_CEILING))));
  bench.isLarge = true;
  const expire = (key: string): number => {
    const id = bench.update({ op: "expire", ttlMs: 60_000 }, { key });
    bench.answerReads();
    return id;
  };
  const ids = Array.from({ length: 20 }, (_, index) => expire(`k${index}`));
  bench.after(50);
  bench.answerReads();
  const unansweredBytes = (bench.writing.length / 3) * VALUE_BYTES_MAX_CEILING;
  expect(unansweredBytes).toBeLessThan(LINK_UNANSWERED_BYTES_MAX / 4);

  for (let round = 0; round < ids.length; round++) {
    bench.after(10);
    bench.settle();
  }
  expect(ids.filter((id) => bench.results[id]?.type !== "written")).toEqual([]);
});

test.each([
  [{ op: "delete", found: true }, "3.1"],
  [{ op: "put", value: "new", ifPresent: true }, "3.1"],
  [{ op: "put", value: "new", keepTtl: true }, "3.1"],
  [{ op: "put", value: "new", ifAbsent: true }, "CONDITION_FAILED"],
  [{ op: "delete", ifVersion: "9.9" }, "CONDITION_FAILED"],
  [{ op: "increment" }, "NOT_A_NUMBER"],
] as const)("%j fetches no large value, and the next update still gets it", (update, outcome) => {
  const bench = new KeyBench();
  bench.isLarge = true;
  const id = bench.update(update);
  bench.answer("ABC");
  expect(bench.sendingLarge).toBe("");
  bench.settle();
  expect(bench.outcomes[id]).toBe(outcome);
  const before = bench.held["A"]?.value ?? "";
  bench.isLarge = before !== "";
  bench.update({ op: "append", value: "!" });
  bench.settle();
  expect(bench.held["A"]).toMatchObject({ value: `${before as string}!` });
});
