// The client library and the embedded store on Bun and Deno.
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { startCluster, type TestCluster } from "../support/test-cluster.ts";
import { PACKAGES } from "./packages.ts";

/** Both packages have a folder for each platform. Only this one is tested. */
const RUNTIMES: readonly (readonly [name: string, program: string, ...words: string[]])[] = [
  ["Bun", `${PACKAGES}/@oven/bun-linux-x64/bin/bun`, "run"],
  ["Deno", `${PACKAGES}/@deno/linux-x64-glibc/deno`, "run", "--allow-all"],
];
const CLIENT = new URL("../../dist/shared/client/client.js", import.meta.url).pathname;
const APP = new URL("runtimes-app.mjs", import.meta.url).pathname;
const EMBEDDED = new URL("../../dist/coordinator/embedded/embedded.js", import.meta.url).pathname;
const EMBEDDED_APP = new URL("runtimes-embedded.mjs", import.meta.url).pathname;

let cluster: TestCluster;
beforeAll(async () => void (cluster = await startCluster({ nodes: 1 })));
afterAll(() => cluster.close());

const INSTALLED = RUNTIMES.filter(([, program]) => existsSync(program));
if (INSTALLED.length < RUNTIMES.length) test.skip("Bun and Deno (test/clients/install installs them)");

test.each(INSTALLED)("%s reads, writes, watches and locks", async (name, program, ...words) => {
  const call = [...words, APP, CLIENT, cluster.addresses[0] as string, `${name}:`];
  const { stdout } = await promisify(execFile)(program, call, { timeout: 60_000 });
  expect(JSON.parse(stdout)).toEqual({ keys: 3, watched: "Bob", seen: "2", held: true });
});

test.each(INSTALLED)("%s keeps an embedded store through a kill, and ends when idle", async (_, program, ...words) => {
  const directory = mkdtempSync(path.join(os.tmpdir(), "holdfast-runtime-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const run = (end: string): Promise<{ readonly stdout: string }> =>
    promisify(execFile)(program, [...words, EMBEDDED_APP, EMBEDDED, directory, end], { timeout: 120_000 });
  await expect(run("kill")).rejects.toMatchObject({ signal: "SIGKILL" });
  expect(JSON.parse((await run("idle")).stdout)).toEqual({ starts: "2", messages: ["kill", "idle"] });
});
