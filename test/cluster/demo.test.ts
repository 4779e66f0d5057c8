// `runtime demo` must show every step, lose no data, and leave no processes or files behind.
import fs from "node:fs";
import { expect, test } from "vitest";
import { until } from "../support/polling.ts";
import { killProcess, type NodeProcess, startProgram } from "../support/processes/node-process.ts";
import { folder } from "../support/processes/own-folder.ts";
import { allEnded, processes, useProjects } from "./up/commands.ts";
import { HAS_PRIVATE_NETWORKS, privateNetwork } from "./up/private-network.ts";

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
  /^ {8}[1-9][\d,]* acknowledged writes, 0 lost, 0 wrong reads$/,
  /^Start your own cluster: \.\/runtime up$/,
];

useProjects();

/** The folder is its place for temporary files. It has no option for its ports. */
async function startDemo(): Promise<NodeProcess> {
  return startProgram("runtime", ["demo"], folder, [...(await privateNetwork()), "env", `TMPDIR=${folder}`]);
}

test.runIf(HAS_PRIVATE_NETWORKS)(
  "the demo kills a node and the leader, loses nothing, and fits a small terminal",
  async () => {
    const { code, stdout, stderr } = await (await startDemo()).ended;
    expect({ code, stderr }, stdout).toEqual({ code: 0, stderr: "" });
    const lines = stdout.trimEnd().split("\n");
    const printed = lines.filter((line) => line !== "");
    expect(printed).toEqual(STEPS.map((step) => expect.stringMatching(step) as string));
    expect(lines.length).toBeLessThan(ROWS);
    expect(Math.max(...lines.map((line) => line.length))).toBeLessThanOrEqual(COLUMNS);
    await allEnded(); // a process that was killed takes a moment to end
    expect(fs.readdirSync(folder)).toEqual([]);
  },
);

test.runIf(HAS_PRIVATE_NETWORKS)("Ctrl-C ends the demo and all processes that it started", async () => {
  const running = await startDemo();
  await until("a process of the demo", () => processes().length > 1);
  expect((await killProcess(running, "SIGINT")).code).toBe(130);
  await allEnded();
  expect(fs.readdirSync(folder)).toEqual([]);
});
