// The sample session, typed into `./runtime` beside two processes of `./node_server`.
import { spawnSync } from "node:child_process";
import path from "node:path";
import { expect, test } from "vitest";
import { sampleCommands, sampleOutput } from "../coordinator/shell/sample-session.ts";
import { PATIENT_FLAGS } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { programEnv, startNode } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

const RUNTIME = path.join(import.meta.dirname, "../../runtime");

useOwnFolders();

test("real processes print the sample session word for word", async () => {
  const ports = [await freePort(), await freePort()] as const;
  await Promise.all(ports.map((port) => startNode([String(port)], folder).ready));
  const args = [RUNTIME, "--port", String(await freePort()), "--no-http", ...PATIENT_FLAGS];
  const input = sampleCommands(...ports).join("\n");
  const options = { cwd: folder, env: programEnv(), input, encoding: "utf8", timeout: 120_000 } as const;
  const { stdout, stderr } = spawnSync(process.execPath, args, options);
  // A move that a stalled node has delayed says so.
  expect(stdout.replaceAll(/^Note: waiting: .*\n/gm, ""), stderr).toBe(sampleOutput(...ports));
});
