// A folder for each test that starts programs.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeAll, beforeEach } from "vitest";
import { buildProgram, killNodes } from "./node-process.ts";

/** That of the test which runs now. */
export let folder = "";

/** For the top of a file. After each test, its processes are killed and its folder is removed. */
export function useOwnFolders(): void {
  beforeAll(() => buildProgram());
  beforeEach(() => {
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-test-"));
  });
  afterEach(async () => {
    await killNodes();
    fs.rmSync(folder, { recursive: true, force: true });
  });
}
