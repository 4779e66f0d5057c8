// Which pass a start chooses: ordinary cases, and rules that hold for every combination of facts.
import { expect, test } from "vitest";
import { type PassKind, passFor, type StartFacts } from "../../../../storage-node/engine/table/scrub-plan.ts";

const FLAGS = {
  isEmpty: false,
  isSmall: true,
  isRecent: true,
  looksDamaged: false,
  mayBeCut: false,
  isCrashLoop: false,
  isTakeover: false,
  needsCheckpoint: false,
  mayDefer: true,
};

let all = (["weekly", "hurried", "beforeWrites"] as const).map((interrupted): StartFacts => ({
  ...FLAGS,
  interrupted,
}));
for (const flag of Object.keys(FLAGS))
  all = all.flatMap((facts) => [false, true].map((is) => ({ ...facts, [flag]: is })));

const passesIf = (applies: (facts: StartFacts) => boolean): PassKind[] =>
  [...new Set(all.filter(applies).map(passFor))].sort();

test.each<[Partial<StartFacts>, PassKind]>([
  [{}, "weekly"],
  [{ isRecent: false }, "beforeReads"],
  [{ isRecent: false, mayDefer: false }, "beforeOpen"],
  [{ isRecent: false, isSmall: false }, "weekly"],
  [{ isRecent: false, isEmpty: true, isCrashLoop: true }, "weekly"],
  [{ isRecent: false, isTakeover: true }, "weekly"],
  [{ isRecent: false, isTakeover: true, interrupted: "beforeWrites" }, "beforeReads"],
  [{ isCrashLoop: true }, "beforeWrites"],
  [{ isSmall: false, mayBeCut: true }, "hurried"],
])("%j gives %s", (facts, kind) => {
  expect(passFor({ ...FLAGS, interrupted: "weekly", ...facts })).toBe(kind);
});

test("neither a start nor a read waits for the check of a large table", () => {
  expect(passesIf(({ isSmall }) => !isSmall)).toEqual(["beforeWrites", "hurried", "weekly"]);
});

test("a small table that looks damaged is checked before it opens", () => {
  expect(passesIf((facts) => facts.isSmall && (facts.looksDamaged || facts.mayBeCut))).toEqual(["beforeOpen"]);
});

test("in a crash loop, no checkpoint precedes the check", () => {
  const passes = passesIf((facts) => (facts.isCrashLoop && !facts.isEmpty) || facts.interrupted === "beforeWrites");
  expect(passes).toEqual(["beforeOpen", "beforeReads", "beforeWrites"]);
});

test("the check of a small table never holds up the checkpoint of a start", () => {
  expect(passesIf((facts) => facts.isSmall && facts.needsCheckpoint)).toEqual(["beforeOpen", "hurried", "weekly"]);
});

test("a restart never slows a pass down", () => {
  expect(passesIf(({ interrupted }) => interrupted !== "weekly")).not.toContain("weekly");
});
