// Runs the scenario of this folder in the network of machines of its own, and removes them after it.
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { expect, onTestFinished, vi } from "vitest";
import { HAS_PACKAGES } from "../../clients/packages.ts";
import { ROOT } from "../../docs/terminal.ts";
import { longTest } from "../../support/long.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { hasReleases } from "../../support/processes/release.ts";
import { RIG, rig } from "./machines.ts";
import { sharePackages } from "./packages.ts";

const CAN_RUN = process.env["HOLDFAST_SYSTEMD"] !== undefined && process.getuid?.() === 0 && HAS_PACKAGES;

useOwnFolders();

longTest("the page for systemd works on machines with systemd", async ({ skip }) => {
  if (!CAN_RUN || !hasReleases()) skip("it needs root, HOLDFAST_SYSTEMD, HOLDFAST_CLIENTS and the git history");
  vi.stubEnv("RIG", "test");
  onTestFinished(async () => {
    await rig("down");
    vi.unstubAllEnvs();
  });
  await rig("down"); // what an interrupted run has left
  await rig("check").catch((error: Error) => skip(`this machine forbids containers: ${error.message}`));
  await sharePackages(folder);

  const vitest = [process.execPath, path.join(ROOT, "node_modules/vitest/vitest.mjs"), "run"];
  const selected = ["--config", path.join(import.meta.dirname, "../scenarios.config.ts"), "systemd/operations."];
  const child = spawn(RIG, ["lan", ...vitest, ...selected], {
    env: { ...process.env, TMPDIR: folder },
    stdio: ["ignore", "inherit", "inherit"],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  expect(await once(child, "exit")).toEqual([0, null]);
});
