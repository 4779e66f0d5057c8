// `runtime demo` must show every step, lose no data, and leave no processes or files behind.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { until } from "../support/polling.ts";
import { killProcess, type NodeProcess, startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

/** The picture in the README has this size. */
const COLUMNS = 66;
const ROWS = 20;
/** What the demo prints, in this order. */
const STEPS = [
  /^Starting 3 storage nodes, a leader and a standby/,
  /^ *\d+\.\d s {2}Clients write and read: /,
  /^ {8}[▁▂▃▄▅▆▇█]{20,} +[\d,]+ operations\/s$/,
  /^ *\d+\.\d s {2}kill -9 storage node B: /,
  /^ {8}[▁▂▃▄▅▆▇█]{20,} +longest pause [\d.]+ m?s$/,
  /^ *\d+\.\d s {2}kill -9 the leader: /,
  /^ {8}[▁▂▃▄▅▆▇█]{20,} +longest pause [\d.]+ m?s$/,
  /^ *\d+\.\d s {2}Storage node B restarts: /,
  /^ {8}in sync after [\d.]+ m?s$/,
  /^ *\d+\.\d s {2}Read everything again: /,
  /^ {8}[1-9][\d,]* acknowledged writes, 0 lost, 0 wrong reads/,
  /^Start your own cluster: \.\/runtime up$/,
];

useOwnFolders();

/** Starts the demo with the folder as its place for temporary files. */
function startDemo(): NodeProcess {
  return startProgram("runtime", ["demo"], folder, ["env", `TMPDIR=${folder}`]);
}

/** Whether any process runs in the demo's folder. Always false on systems without /proc. */
function isDemoRunning(): boolean {
  const pids = fs.existsSync("/proc/self/cwd") ? fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name)) : [];
  return pids.some((pid) => {
    try {
      return fs.readlinkSync(`/proc/${pid}/cwd`).startsWith(path.join(folder, "holdfast-demo-"));
    } catch {
      return false; // it has ended, or belongs to another user
    }
  });
}

async function noDemoRuns(): Promise<void> {
  await until("the end of every process", () => Promise.resolve(isDemoRunning() ? undefined : true));
}

test("the demo kills a node and the leader, loses nothing, and fits a small terminal", async () => {
  const { code, stdout, stderr } = await startDemo().ended;
  expect({ code, stderr }, stdout).toEqual({ code: 0, stderr: "" });
  const lines = stdout.trimEnd().split("\n");
  const printed = lines.filter((line) => line !== "");
  expect(printed).toEqual(STEPS.map((step) => expect.stringMatching(step) as string));
  expect(lines.length).toBeLessThan(ROWS);
  expect(Math.max(...lines.map((line) => line.length))).toBeLessThanOrEqual(COLUMNS);
  await noDemoRuns(); // a process that was killed takes a moment to end
  expect(fs.readdirSync(folder)).toEqual([]);
});

test("Ctrl-C ends the demo and all processes that it started", async () => {
  const running = startDemo();
  await until("a process of the demo", () => isDemoRunning());
  expect((await killProcess(running, "SIGINT")).code).toBe(130);
  await noDemoRuns();
  expect(fs.readdirSync(folder)).toEqual([]);
});
