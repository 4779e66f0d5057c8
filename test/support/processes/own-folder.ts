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
  beforeEach(({ onTestFinished }) => {
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-test-"));
    // These hooks run in reverse, so the test's own have ended its other processes by then.
    onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }));
  });
  afterEach(() => killNodes());
}
