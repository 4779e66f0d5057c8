// Runs the scenarios of this folder in namespaces of their own. There, no packet leaves the
// machine, no mount reaches the host, and every process ends with the run.
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { expect } from "vitest";
import { longTest } from "../../support/long.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { hasReleases } from "../../support/processes/release.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
const CAN_RUN = process.env["HOLDFAST_KUBERNETES"] !== undefined && process.getuid?.() === 0;

useOwnFolders();

for (const scenario of ["zones", "operations"])
  longTest(`on a real control plane: ${scenario}`, async ({ skip }) => {
    if (!CAN_RUN || !hasReleases()) skip("it needs root, HOLDFAST_KUBERNETES and the git history");
    const isolated = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"];
    const vitest = [process.execPath, path.join(ROOT, "node_modules/vitest/vitest.mjs"), "run"];
    const selected = ["--config", path.join(import.meta.dirname, "../scenarios.config.ts"), `kubernetes/${scenario}.`];
    const child = spawn("unshare", [...isolated, ...vitest, ...selected], {
      env: { ...process.env, TMPDIR: folder },
      stdio: ["ignore", "inherit", "inherit"],
    });
    process.once("exit", () => child.kill("SIGKILL"));
    expect(await once(child, "exit")).toEqual([0, null]);
  });
