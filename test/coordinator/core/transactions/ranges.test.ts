// R2, R3: which changes of a range make a commit fail, at each point of its validation.
import { expect, test } from "vitest";
import { rangeVersion } from "../../../../shared/protocol/range-check.ts";
import { expirySweep, resultOf, ScriptedCluster, step, writes } from "../../../simulation/scripts/script.ts";
import { journalNames } from "../../../../shared/model/journal.ts";

/** The range is from `b` to `語`, and has only `c`. `+` puts a key, and `-` deletes it. */
const CASES = [
  // Before the first listing, before the intent is stored, and before the second listing.
  ["", "", "", "ok"],
  ["+d -d", "", "", "ok"],
  ["-c +c", "", "", "ok"],
  ["+a", "+語", "+😀", "ok"],
  ["+b", "", "", "CONDITION_FAILED"],
  ["-c", "", "", "CONDITION_FAILED"],
  ["-c +d", "", "", "CONDITION_FAILED"],
  ["", "+é", "", "CONDITION_FAILED"],
  ["", "-c", "", "CONDITION_FAILED"],
  ["", "+d", "-d", "CONDITION_FAILED"],
  ["", "-c", "+c", "CONDITION_FAILED"],
  ["+d -d", "+d", "-d", "CONDITION_FAILED"],
] as const;

test("a commit succeeds only if its range had the same keys from the first listing to the second", () => {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 4 });
  const journal = journalNames(cluster.world.leader!.core!.state!.seed);
  const results = CASES.map(([first, second, third], number) => {
    const prefix = `room ${number}~`;
    const change = (text: string): void => {
      for (const word of text.split(" ").filter(Boolean)) {
        const key = prefix + word.slice(1);
        cluster.must(word.startsWith("+") ? { op: "put", key, value: "1" } : { op: "delete", key });
      }
      cluster.world.runFor(20);
    };
    const key = cluster.keyBeside(prefix);
    const check = { key: prefix, from: "b", to: "語", version: rangeVersion(prefix, [`${prefix}c`]) };
    cluster.must({ op: "atomic", changes: [{ op: "put", key: `${prefix}c`, value: "1" }] });
    change(first);
    const storeIntent = cluster.hold(writes({ key: journal(cluster.slotOf(key)) }));
    const answer = cluster.send({ op: "atomic", checks: [check], changes: [{ op: "put", key, value: "1" }] });
    cluster.world.runFor(50);
    change(second);
    const listAgain = cluster.hold(step("list"));
    storeIntent();
    cluster.world.runFor(50);
    change(third);
    listAgain();
    return [first, second, third, resultOf(answer())];
  });
  expect(results).toEqual(CASES);
});

test("every range of a commit counts, also beyond those that are listed together", () => {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 4 });
  const checks = Array.from({ length: 33 }, (_, n) => ({ key: `${n}~`, from: "", version: rangeVersion("", []) }));
  const commit = (): unknown => resultOf(cluster.ask({ op: "atomic", checks }));
  for (const key of ["0~a", "15~a", "16~a", "32~a"]) {
    cluster.put("1", { key });
    expect(commit(), key).toBe("CONDITION_FAILED");
    cluster.must({ op: "delete", key });
    cluster.world.runFor(20);
    expect(commit(), key).toBe("ok");
  }
});

test.each([
  ["a cluster", {}],
  ["an embedded store", { alone: true, members: 1, copies: 1 }],
])("on %s, a key leaves its range when it expires, and not when it is swept", (_where, setup) => {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 4, ...setup });
  cluster.drop(expirySweep);
  const results = [100, 900, 1_001, 1_010, 1_500].map((afterMs) => {
    const prefix = `room ${afterMs}~`;
    const key = `${prefix}c`;
    const checks = [{ key: prefix, from: "", version: rangeVersion(prefix, [key]) }];
    cluster.must({ op: "put", key, value: "1", ttlMs: 1_000 });
    cluster.world.runFor(afterMs);
    return resultOf(cluster.ask({ op: "atomic", checks, changes: [{ op: "put", key: "other", value: "1" }] }));
  });
  expect(results).toEqual(["ok", "ok", "CONDITION_FAILED", "CONDITION_FAILED", "CONDITION_FAILED"]);
});
