// Ages real stores under a load that never pauses, and checks that nothing grows.
//
// life.mjs runs each store in a process of its own, so that heap and CPU time are only its own.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeAll, expect, onTestFinished, test } from "vitest";
import { LONG, longTest } from "../support/long.ts";
import { freePort } from "../support/ports.ts";
import { buildProgram, killNodes, startProgram } from "../support/processes/node-process.ts";
import { SEED } from "../support/seed.ts";
import { byQuarter, type Plan, type Sample, signsOfAge } from "./oracle.ts";

/** A life computes for minutes. */
const TIMEOUT_MS = 1_800_000;
const DAY_MS = 24 * 3_600_000;
const MONTH_MS = 30 * DAY_MS;
const SMALL_LIMITS = new URL("small-limits.mjs", import.meta.url);
const MEMORY_DISK = "/dev/shm";
const FREE_BYTES_MIN = 1024 ** 3;

beforeAll(() => buildProgram());
afterEach(() => killNodes());

/** A life has tens of thousands of syncs, which would take most of its time on a real disk. */
function fastestFolder(): string {
  const volume = fs.existsSync(MEMORY_DISK) ? fs.statfsSync(MEMORY_DISK) : undefined;
  return volume && volume.bavail * volume.bsize >= FREE_BYTES_MIN ? MEMORY_DISK : os.tmpdir();
}

async function expectNoAgeing(given: Omit<Plan, "seed">): Promise<void> {
  const plan = { ...given, seed: SEED };
  const folder = fs.mkdtempSync(path.join(fastestFolder(), "holdfast-ageing-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }));
  // Node.js 26 deprecates `module.register`, and Node.js 20 has nothing else.
  const env = ["env", `TMPDIR=${folder}`, `NODE_OPTIONS=--disable-warning=DEP0205 --import=${SMALL_LIMITS.href}`];
  const life = startProgram("life.mjs", [JSON.stringify(plan)], folder, env, import.meta.dirname);
  const { code, stdout, stderr } = await life.ended;
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  const lines = stdout.trim().split("\n");
  const samples = lines.map((line) => JSON.parse(line) as Sample);
  expect(samples).toHaveLength(plan.minutes);
  expect(signsOfAge(plan, samples), JSON.stringify(byQuarter(samples))).toEqual([]);
}

test("a store that is never idle does not grow", { timeout: TIMEOUT_MS }, async () => {
  await expectNoAgeing(LONG ? { minutes: 80, burstJobs: 5_000, jumpMs: MONTH_MS } : { minutes: 48 });
});

longTest("a store that runs for a minute a day does not grow, nor does its backup", async () => {
  const port = await freePort();
  await expectNoAgeing({ minutes: 48, isShortLived: true, jumpMs: DAY_MS, keepMs: 3 * DAY_MS, port });
});

longTest("a store does not grow in crash loops", async () => {
  const shortRuns = Number(process.env["RUNS"] ?? 64) / 4;
  await expectNoAgeing({ minutes: 32, isShortLived: true, jumpMs: DAY_MS, shortRuns });
});

longTest("three nodes and their backup do not grow, with bursts and jumps", async () => {
  await expectNoAgeing({ minutes: 80, nodes: 3, burstJobs: 1_000, jumpMs: MONTH_MS, keepMs: 7 * DAY_MS });
});
