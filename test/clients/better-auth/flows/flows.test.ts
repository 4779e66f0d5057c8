// The oracle for whole flows: Better Auth answers and stores on Holdfast what it does on SQLite.
// Both sides have one clock, which only moves between steps, so dates are compared, too.
import assert from "node:assert/strict";
import fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { kv } from "../../../shared/client/collections/users.ts";
import { LONG } from "../../../support/long.ts";
import { HAS_PACKAGES } from "../../packages.ts";
import { useAuthStore } from "../store.ts";
import { Side } from "./side.ts";
import { openSqlite } from "./sqlite.ts";
import { FLOW, OPENING, STEPS } from "./steps.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 100 : 15));
/** Shrinking can take longer than a test may. */
const SHRINKS = process.env["SHRINK"] === "1";

useAuthStore();

test.skipIf(!HAS_PACKAGES)("random flows have the same answers and records as on SQLite", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  onTestFinished(() => void vi.useRealTimers());
  const succeeded = new Set<string>();
  const property = fc.asyncProperty(FLOW, async (flow) => {
    await kv.deletePrefix("auth.");
    using sqlite = await openSqlite();
    const [ours, theirs] = [new Side(kv), new Side(kv, sqlite)];
    for (const side of [ours, theirs]) await side.deploy();
    for (const draw of [...OPENING, ...flow]) {
      vi.setSystemTime(Date.now() + 1_000 * draw.afterSeconds);
      for (const side of [ours, theirs]) await STEPS[draw.step]!(side, draw);
      assert.deepEqual(ours.takeAnswers(), theirs.takeAnswers());
    }
    assert.deepEqual(await ours.records(), await theirs.records());
    for (const endpoint of ours.succeeded) succeeded.add(endpoint);
  });
  await fc.assert(property, { numRuns: PROGRAMS, endOnFailure: !SHRINKS });
  // Two sides that refuse everything would agree, too.
  expect(succeeded.size).toBeGreaterThan(30);
});
