// Packs Holdfast, installs it in an application, and runs that on the system of this machine. The
// workflow in .github runs this file on macOS and Windows, so it must not assume Linux.
//
// It is in no suite, because `npm pack` rewrites dist/client/ beneath other tests.
import { exec, execFile } from "node:child_process";
import fs from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { freePort } from "../support/ports.ts";
import { EVERYWHERE, ON_WINDOWS } from "./expectations.ts";

const ROOT = path.join(import.meta.dirname, "../..");

/** Runs a command as a user types it. On Windows, only a shell can start npm. */
async function typed(cwd: string, command: string): Promise<string> {
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(?:HOLDFAST_|npm_config_local_prefix)/i.test(name),
  );
  return (await promisify(exec)(command, { cwd, env: Object.fromEntries(inherited) })).stdout.trim();
}

let application = "";

beforeAll(async () => {
  application = fs.mkdtempSync(path.join(tmpdir(), "my shop-"));
  fs.cpSync(path.join(import.meta.dirname, "programs"), application, { recursive: true });
  fs.writeFileSync(path.join(application, "package.json"), "{}");
  const packed = (await typed(ROOT, `npm pack --silent --pack-destination "${application}"`)).split("\n").at(-1);
  await typed(application, `npm install --prefer-offline --no-audit ./${packed}`);
});

afterAll(() => fs.rmSync(application, { recursive: true, force: true, maxRetries: 10 }));

test("the installed package has its command", async () => {
  expect(await typed(application, "npx --offline holdfast --help")).toContain("Usage: npx holdfast");
});

test.each(process.platform === "win32" ? ON_WINDOWS : EVERYWHERE)("%s", async (_, program, result) => {
  const temporary = fs.mkdtempSync(path.join(application, "tmp-"));
  const options = { cwd: application, env: { ...process.env, TMPDIR: temporary, TEMP: temporary } };
  const { stdout } = await promisify(execFile)(process.execPath, [program, String(await freePort())], options);
  expect(JSON.parse(stdout)).toEqual(result);
});
