// What the commands print into pipes, where programs read it.
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { beforeAll, expect, test } from "vitest";
import { buildProgram } from "../support/processes/node-process.ts";

const RUNTIME = fileURLToPath(new URL("../../runtime", import.meta.url));

beforeAll(() => buildProgram());

test("a pipe gets no colours, also on a CI server, where many tools print them", () => {
  const { NO_COLOR: _, ...env } = process.env;
  const options = { env: { ...env, CI: "true", HOLDFAST_SKIP_BUILD: "1" }, encoding: "utf8" } as const;
  const { stdout, stderr } = spawnSync(process.execPath, [RUNTIME, "help", "get"], options);
  expect(stdout).toContain("example: get apple");
  expect(stdout + stderr).not.toContain("\u001b");
});
