// What the commands print into pipes and files, where programs read it.
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { programEnv } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

const RUNTIME = fileURLToPath(new URL("../../runtime", import.meta.url));

useOwnFolders();

test("a pipe gets no colours, also on a CI server, where many tools print them", () => {
  const { NO_COLOR: _, ...env } = process.env;
  const options = { env: { ...env, CI: "true", HOLDFAST_SKIP_BUILD: "1" }, encoding: "utf8" } as const;
  const { stdout, stderr } = spawnSync(process.execPath, [RUNTIME, "help", "get"], options);
  expect(stdout).toContain("example: get apple");
  expect(stdout + stderr).not.toContain("\u001b");
});

// A limit on the size of files cuts a write short, as a disk does that fills up.
test("a command fails if a file takes only a part of its last write", () => {
  const limited = ["-c", 'ulimit -f 1; exec "$@" > output', "sh", process.execPath, RUNTIME, "help"];
  const env = programEnv();
  const { status, stderr } = spawnSync("sh", limited, { env, cwd: folder, encoding: "utf8" });
  expect(stderr).toContain("the output is incomplete: EFBIG");
  expect(status).toBe(1);
});
