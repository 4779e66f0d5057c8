// The election of a shared store's holder, under random faults on virtual time (H1 to H5).
import fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { LONG } from "../../support/long.ts";
import { switchOff } from "../mutants/switches.ts";
import { HISTORIES, violationsIn } from "./histories.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 5_000 : 100));
/** Each planted bug shows in more than one history of 200. */
const SEARCHED_MAX = 3_000;

test("there is one holder, errors name the obstacle in time, and all recover and end", async () => {
  const property = fc.asyncProperty(HISTORIES, async (history) => {
    expect((await violationsIn(history))[0]).toBeUndefined();
  });
  await fc.assert(property, { numRuns: PROGRAMS });
});

test.each([
  ["H1", /has the lock after its last close/],
  ["H2", /starts the store by itself after an I\/O error/],
  ["H2-full", /still fails after the faults: .* the disk is full/],
  ["H2-limit", /(gives up for good|still fails after the faults): .* near its limit/],
  ["H3", /still fails after the faults: .* does not answer/],
  ["H4", /names no real obstacle: .* shared: true/],
  ["H5", /waits too long for open/],
])("without %s, a process %s", async (rule, symptom) => {
  switchOff([rule]);
  onTestFinished(() => switchOff([]));
  let found = "";
  const property = fc.asyncProperty(HISTORIES, async (history) => {
    found = (await violationsIn(history)).join("\n");
    return !symptom.test(found);
  });
  await fc.check(property, { numRuns: SEARCHED_MAX, endOnFailure: true });
  expect(found).toMatch(symptom);
});
