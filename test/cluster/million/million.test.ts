// Operates a large collection as the manual says, from its load into a shared store to a cluster of
// three nodes. Meanwhile a guest writes, deletes and reads. `RECORDS` sets the size.
//
// It asserts results and memory. Times are only printed: compare those of two sizes.
import { execFile } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, test } from "vitest";
import { LONG } from "../../support/long.ts";
import { programEnv } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { expectCopies } from "../grow/copies.ts";
import { RUNTIME, upOnOwnPorts, useProjects } from "../up/commands.ts";
import { Program } from "./program.ts";
import { diskMiB, UsageMeter } from "./usage.ts";

const RECORDS = Number(process.env["RECORDS"] ?? (LONG ? 1_000_000 : 2_000));
const MEMORY_MIB_MAX = 1024;
/** Only a run that hangs takes this long. */
const TIMEOUT_MS = 420_000 + 15 * RECORDS;
const HAS_PROC = fs.existsSync("/proc/self/status");

useProjects();

/** @returns its standard output. @throws Error unless its exit status is 0 */
function holdfast(...args: readonly string[]): Promise<string> {
  const options = { cwd: folder, env: programEnv(), maxBuffer: Infinity };
  return new Promise((resolve, reject) => {
    execFile(process.execPath, [RUNTIME, ...args], options, (error, stdout) => {
      if (error) reject(new Error(error.message + stdout));
      else resolve(stdout);
    });
  });
}

/** Too much memory fails the test only at its end, so that one run shows all steps. */
async function step<Result>(title: string, run: () => Promise<Result>, guest?: Program): Promise<Result> {
  using meter = new UsageMeter();
  const startMs = performance.now();
  const result = await run();
  const seconds = (performance.now() - startMs) / 1_000;
  const usages = meter.read();
  const lines = [
    `${title}: ${seconds.toFixed(1)} s, at a load average of ${os.loadavg()[0]?.toFixed(1)}`,
    ...usages.map(({ name, cpuSeconds, peakMiB }) => `${name}: ${cpuSeconds.toFixed(1)} s of CPU, ${peakMiB} MiB`),
    `on disk: ${diskMiB("data")} MiB of data, ${diskMiB("backups")} MiB of backups`,
    ...(guest ? [await guest.ask<string>("report")] : []),
  ];
  console.log(lines.join("\n  "));
  for (const { name, peakMiB } of usages) expect.soft(peakMiB, `${title}: ${name}`).toBeLessThan(MEMORY_MIB_MAX);
  return result;
}

async function check(): Promise<void> {
  const result = JSON.parse(await holdfast("records", "issues", "check", "--json")) as { readonly records: number };
  expect(result).toMatchObject({ problems: [] });
  expect(result.records).toBeGreaterThanOrEqual(RECORDS);
}

/** @param writes How many of its writes the store has. */
async function startGuest(access: "open" | "connect", writes: number): Promise<Program> {
  const guest = await Program.start("guest", access);
  await guest.ask("start", writes);
  return guest;
}

/** @returns how many writes the guest has made */
async function stop(guest: Program, application: Program): Promise<number> {
  const writes = await guest.ask<number>("stop");
  await guest.close();
  await application.close();
  return writes;
}

/** @returns the least and the most writes of the guest that the backup may have */
async function loadAndBackUp(): Promise<[number, number]> {
  const application = await Program.start("application", "open");
  const guest = await startGuest("open", 0);
  expect(await step("load", () => application.ask("load", RECORDS), guest)).toMatchObject({ inserted: RECORDS });
  await step("build an index", () => application.ask("build"), guest);
  await step("check", check, guest);
  const writesMin = await guest.ask<number>("writes");
  await step("back up", () => holdfast("backup", "backups", "--keep", "30d"), guest);
  return [writesMin, await stop(guest, application)];
}

/** @returns how many writes of the guest the new store has in the end */
async function loseAndRestore(writesMin: number, writesMax: number): Promise<number> {
  fs.rmSync(path.join(folder, "data"), { recursive: true });
  await step("restore", () => holdfast("restore", "backups", "--into", "./data"));
  const application = await step("open the restored store", () => Program.start("application", "open"));
  const writes = await step("read it", () => application.ask<number>("compare", RECORDS, writesMin, writesMax));
  const guest = await startGuest("open", writes);
  await step("check it", check, guest);
  return await stop(guest, application);
}

async function grow(writes: number): Promise<void> {
  const up = await upOnOwnPorts("--nodes", "3", "--detach", "--no-http");
  await step("grow", () => holdfast(...up));
  await expectCopies(3);
  const application = await Program.start("application", "connect");
  await step("read the cluster", () => application.ask("compare", RECORDS, writes, writes));
  const guest = await startGuest("connect", writes);
  await step("check the cluster", check, guest);
  await stop(guest, application);
  await holdfast("down");
}

test.skipIf(!HAS_PROC)(
  `${RECORDS} records are loaded, indexed, restored and replicated without a failed request`,
  { timeout: TIMEOUT_MS },
  async () => {
    const [writesMin, writesMax] = await loadAndBackUp();
    await grow(await loseAndRestore(writesMin, writesMax));
  },
);
