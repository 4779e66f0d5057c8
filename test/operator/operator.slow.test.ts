// Runs queues, streams, locks, live copies and Redis collections, while an operator deletes,
// restores and imports their keys, fills the disk and revokes tokens. oracle.ts has the verdict.
//
// Each program has a seed of its own. SEED is the first one, and PROGRAMS says how many run.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster } from "../support/test-cluster.ts";
import { simulateSlots } from "../simulation/mutants/switches.ts";
import { LONG } from "../support/long.ts";
import { SEED } from "../support/seed.ts";
import { Operator } from "./operator.ts";
import { type Program, programs } from "./program.ts";
import { type LostCluster, runProgram } from "./run.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 12 : 4));
const WAIT_MS = Number(process.env["WAIT_MS"] ?? 60_000);
/** Most failures are a condition that never holds, so each smaller program waits less for it. */
const SHRINKING_WAIT_MS = Math.min(WAIT_MS, 10_000);
const SHRINK_MS = Number(process.env["SHRINK_MS"] ?? 120_000);

// Most commands of the operator scan every slot.
simulateSlots(64);

let folder = "";
let lost: { readonly hidden: LostCluster; readonly adopted: LostCluster };

async function loseCluster(isAdopted: boolean): Promise<LostCluster> {
  await using cluster = await startCluster();
  const operator = new Operator(cluster.addresses.join(), fs.mkdtempSync(path.join(folder, "lost-")));
  const token = await operator.addApplication(isAdopted);
  await operator.backUp();
  return { backupFolder: operator.backupFolder, token };
}

beforeAll(async () => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-operator-"));
  lost = { hidden: await loseCluster(false), adopted: await loseCluster(true) };
});
afterAll(() => fs.rmSync(folder, { recursive: true, force: true }));

const seeds = Array.from({ length: PROGRAMS }, (_, index) => SEED + index);
test.each(seeds)("the layers work after the operator's last step, with the seed %i", async (seed) => {
  let failedAtMs: number | undefined;
  const run = async (program: Program): Promise<void> => {
    // Not fast-check's own time limit: it would leave a program running beside the next one.
    if (failedAtMs !== undefined && performance.now() - failedAtMs >= SHRINK_MS) return;
    try {
      const cluster = program.access === "adopted prefix" ? lost.adopted : lost.hidden;
      await runProgram(program, cluster, failedAtMs === undefined ? WAIT_MS : SHRINKING_WAIT_MS);
    } catch (error) {
      failedAtMs ??= performance.now();
      throw error;
    }
  };
  const options = { seed, numRuns: 1, unbiased: true, includeErrorInReport: true };
  const details = await fc.check(fc.asyncProperty(programs, run), options);
  expect(details.failed, fc.defaultReportMessage(details)).toBe(false);
});
