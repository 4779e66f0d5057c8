// An application on macOS and on Windows, as far as Linux can imitate them (imitations.mjs).
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { createViteServer } from "vitest/node";
import { startCluster } from "../support/test-cluster.ts";
import { WINDOWS_FILE } from "../../shared/process/kernel-lock.ts";
import { freePort } from "../support/ports.ts";
import { type Ended, startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";
import { EVERYWHERE, ON_WINDOWS } from "./expectations.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const IMITATE = pathToFileURL(path.join(import.meta.dirname, "imitate.mjs")).href;

type System = "macOS" | "Windows";

useOwnFolders();

/** A command that runs another one as on that system. */
function on(system: System, ...variables: readonly string[]): string[] {
  // On macOS, the path of the usual one has 48 bytes.
  const temporary = path.join(folder, "T".repeat(48));
  fs.mkdirSync(temporary, { recursive: true });
  return ["env", `IMITATED_SYSTEM=${system}`, `NODE_OPTIONS=--import=${IMITATE}`, `TMPDIR=${temporary}`, ...variables];
}

async function resultOf(system: System, program: `${string}.mjs`): Promise<unknown> {
  fs.cpSync(path.join(import.meta.dirname, "programs"), folder, { recursive: true });
  fs.mkdirSync(path.join(folder, "node_modules"));
  fs.symlinkSync(ROOT, path.join(folder, "node_modules", "holdfast"));
  const { ended } = startProgram(program, [String(await freePort())], folder, on(system), folder);
  const { stdout, stderr, code } = await ended;
  expect({ stderr, code }).toEqual({ stderr: "", code: 0 });
  return JSON.parse(stdout);
}

describe("macOS", () => {
  test.each(EVERYWHERE)("%s", async (_, program, result) => {
    expect(await resultOf("macOS", program)).toEqual(result);
  });

  test("no server takes over the port of a program that listens on all interfaces", async () => {
    await using cluster = await startCluster();
    await using docker = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    await once(docker, "listening");
    const port = String((docker.address() as AddressInfo).port);
    const commands = [
      ["runtime", "redis", "--port", port, "--connect", cluster.addresses.join()],
      ["runtime", "serve", "--port", String(await freePort()), "--http", port],
      ["node_server", port],
    ] as const;
    for (const [program, ...words] of commands) {
      const { ready, ended } = startProgram(program, words, folder, on("macOS", `SHARED_PORT=${port}`));
      const outcome = await ready.catch((): Promise<Ended> => ended);
      expect(outcome).toMatchObject({ code: 1, stderr: expect.stringContaining(`:${port} is already in use`) });
    }
  });
});

describe("Windows", () => {
  test.each(ON_WINDOWS)("%s", async (_, program, result) => {
    expect(await resultOf("Windows", program)).toEqual(result);
  });

  test("a coordinator's own read does not block the write of its vote", async () => {
    expect(await resultOf("Windows", "vote.mjs")).toEqual({ warnings: [] });
  });

  test("in a clone, the help names a command that Windows can start", async () => {
    const { stdout } = await startProgram("runtime", ["--help"], folder, on("Windows")).ended;
    expect(stdout).toContain("`node runtime help`");
    expect(stdout).not.toContain("./runtime");
  });

  test("Vite does not watch the lock's file, which it could not open", async () => {
    for (const name of [WINDOWS_FILE, "other"]) fs.writeFileSync(path.join(folder, name), "");
    const options = { root: folder, configFile: false, server: { middlewareMode: true, ws: false } } as const;
    const vite = await createViteServer(options);
    onTestFinished(() => vite.close());
    await expect.poll(() => vite.watcher.getWatched()[folder]).toContain("other");
    expect(vite.watcher.getWatched()[folder]).not.toContain(WINDOWS_FILE);
  });

  test("Git can check out every file, and keeps its line endings", () => {
    const listing = execFileSync("git", ["ls-files", "--stage", "--eol"], { cwd: ROOT, encoding: "utf8" });
    const rows = listing.trimEnd().split("\n");
    const names = rows.map((row) => row.slice(row.lastIndexOf("\t") + 1).toLowerCase());
    expect(rows.filter((row) => row.startsWith("120000") || !row.includes("eol=lf"))).toEqual([]);
    expect(names.filter((name) => /[<>:"|?*\\]|(?:^|\/)(?:con|prn|aux|nul)(?:[./]|$)/.test(name))).toEqual([]);
    expect(new Set(names).size).toBe(names.length);
  });
});
