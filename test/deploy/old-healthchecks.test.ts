// An image may have the deploy/ of any release beside today's dist/, whose modules its health check
// imports by path.
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Authority } from "../support/certificates.ts";
import { buildProgram, killNodes, programEnv, startNode } from "../support/processes/node-process.ts";
import { hasReleases, RELEASES } from "../support/processes/release.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const CHECK = "deploy/healthcheck.mjs";

/** Each text once. */
function releasedChecks(): Map<string, string> {
  const textOf = (commit: string): string =>
    execFileSync("git", ["show", `${commit}:${CHECK}`], { cwd: ROOT, encoding: "utf8" });
  return new Map(Object.values(RELEASES).map((commit) => [textOf(commit), commit]));
}

describe.skipIf(!hasReleases())("the health check of every release", () => {
  let folder = "";

  beforeAll(() => {
    buildProgram();
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-image-"));
    fs.mkdirSync(path.join(folder, "deploy"));
    fs.symlinkSync(path.join(ROOT, "dist"), path.join(folder, "dist"));
  });
  afterAll(async () => {
    await killNodes();
    fs.rmSync(folder, { recursive: true, force: true });
  });

  test.for(["TCP", "TLS"])("reaches today's node over %s", async (transport) => {
    using authority = new Authority();
    const { ca, cert, key } = authority.issue();
    const flags = transport === "TLS" ? ["--tls-ca", ca, "--tls-cert", cert, "--tls-key", key] : [];
    const node = startNode(["0", "--http", "0", "--data-dir", transport, ...flags], folder);
    const { port } = await node.ready;
    const [, http = ""] = /:(\d+)","msg":"serving HTTP/.exec(node.said()) ?? [];
    const check = (...args: string[]): object =>
      spawnSync(process.execPath, [CHECK, ...args, ...flags], { cwd: folder, env: programEnv(), encoding: "utf8" });

    for (const [text, commit] of releasedChecks()) {
      fs.writeFileSync(path.join(folder, CHECK), text);
      expect.soft(check(String(port)), commit).toMatchObject({ status: 0, stderr: "" });
      if (!text.includes("--ready")) continue;
      const stderr: unknown = expect.stringContaining("NO_CLUSTER");
      expect.soft(check(http, "--ready"), commit).toMatchObject({ status: 1, stderr });
    }
  });
});
