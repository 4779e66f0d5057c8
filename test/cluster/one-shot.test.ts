// What a command such as `get` loads, because that takes most of its time.
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { open } from "../../coordinator/embedded/embedded.ts";
import { PATIENT } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { programEnv } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

const RUNTIME = fileURLToPath(new URL("../../runtime", import.meta.url));

interface Coverage {
  readonly result: readonly { readonly url: string }[];
}

useOwnFolders();

test("get loads at most four files of the bundle, and no package that it does not use", async () => {
  const port = await freePort();
  await using kv = await open(":memory:", { ...PATIENT, port });
  await kv.put("apple", "red");
  const reports = path.join(folder, "coverage");
  const words = [RUNTIME, "get", "apple", "--connect", `127.0.0.1:${port}`];
  const env = { ...programEnv(), NODE_V8_COVERAGE: reports };
  expect((await promisify(execFile)(process.execPath, words, { env, cwd: folder })).stdout).toContain("red");

  const loaded = readdirSync(reports)
    .flatMap((file) => (JSON.parse(readFileSync(path.join(reports, file), "utf8")) as Coverage).result)
    .map(({ url }) => url);
  const packages = new Set(loaded.flatMap((url) => /.*\/node_modules\/([^/]+)/.exec(url)?.[1] ?? []));
  expect.soft([...packages].sort()).toEqual(["commander", "picocolors"]);
  expect(loaded.filter((url) => url.includes("/dist/")).length).toBeLessThanOrEqual(4);
});
