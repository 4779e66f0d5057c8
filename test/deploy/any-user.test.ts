// `docker run --user` and OpenShift run the image under an id that is not in /etc/passwd, and that
// has no home.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { freePort } from "../support/ports.ts";
import { startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";
import { copyImage } from "./image.ts";

const USER = 1_000_650_000;
const isRoot = process.getuid?.() === 0;

useOwnFolders();

test.skipIf(!isRoot)("a user without a name runs servers and commands (skipped without root)", async () => {
  const [image, home] = [path.join(folder, "app"), path.join(folder, "cluster")];
  copyImage(image);
  fs.mkdirSync(home);
  for (const own of [folder, home]) fs.chownSync(own, USER, USER);
  const nowhere = `HOLDFAST_CONNECT=127.0.0.1:${await freePort()}`;
  const asUser = ["setpriv", `--reuid=${USER}`, `--regid=${USER}`, "--clear-groups", "env", "-i", nowhere];
  const run = async (cwd: string, ...args: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await startProgram("runtime", args, cwd, asUser, image).ended;
    expect(code, stderr).toBe(0);
    return stdout;
  };
  expect(await run(home, "--version")).toMatch(/\d+\.\d+\.\d+/);
  const node = await startProgram("node_server", ["0", "--data-dir", "node"], home, asUser, image).ready;
  const port = String(await freePort());
  await startProgram("runtime", ["serve", "--port", port, "--no-http"], home, asUser, image).ready;
  const connect = ["--connect", `127.0.0.1:${port}`];
  await run(home, "addnode", "A", String(node.port), ...connect);
  await run(home, "put", "apple", "123", ...connect);
  await run(home, "export", "keys.ndjson", ...connect);
  expect(fs.readFileSync(path.join(home, "keys.ndjson"), "utf8")).toContain("apple");
  // Only a file of the same user counts in a parent directory.
  expect(await run(path.join(home, "data"), "get", "apple")).toContain("123");
});
