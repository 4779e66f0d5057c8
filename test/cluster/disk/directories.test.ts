// `verify` and `compact` take directories as they come, and salvage says what a log has lost.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { tableFile } from "../../support/engine/table-damage.ts";
import { PATIENT } from "../../support/patient.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { runtime } from "../up/commands.ts";

const canMount = spawnSync("unshare", ["-rm", "true"]).status === 0;
const READ_ONLY = ["unshare", "-rm", "sh", "-c", 'mount --bind -o ro data data && exec "$@"', "sh"];

useOwnFolders();

const store = (): string => path.join(folder, "data");
const node = (name = ""): string => path.join(store(), "up", "A", name);

/** Puts `<value 0>` and so on under these keys. @returns the versions */
async function createStore(...keys: string[]): Promise<string[]> {
  await using kv = await open(store(), PATIENT);
  const versions = [];
  for (const [number, key] of keys.entries()) versions.push((await kv.put(key, `<value ${number}>`)).version);
  return versions;
}

function flipBitInLog(text: string): void {
  const bytes = fs.readFileSync(node("log-0000000001"));
  bytes[bytes.indexOf(text)]! ^= 1;
  fs.writeFileSync(node("log-0000000001"), bytes);
}

test("salvage names the versions around each gap, and the keys in it", async () => {
  const versions = await createStore("a", "b", "b", "c");
  for (const value of ["<value 1>", "<value 3>"]) flipBitInLog(value);
  expect(await runtime(["compact", "data"])).toMatchObject({ status: 3, err: expect.stringContaining("--salvage") });
  const { status, out } = await runtime(["compact", "data", "--salvage"]);
  expect(status).toBe(0);
  expect(out).toContain(`between version ${versions[0]} and version ${versions[2]}.`);
  expect(out).toContain(`between version ${versions[2]} and its end.`);
  expect(out).toMatch(/latest write:\n {2}"c"\n.*a later one:\n {2}"b"\n.*Later writes may depend/s);
  expect(JSON.parse(fs.readFileSync(node("before-salvage-1/report"), "utf8"))).toMatchObject({ keys: ["c"] });
  await using kv = await open(store(), PATIENT);
  expect([(await kv.get("b"))?.text(), await kv.get("c")]).toEqual(["<value 2>", null]);
});

test.skipIf(!canMount)("verify checks a read-only copy", async () => {
  await createStore("a", "b");
  const verified = () => startProgram("runtime", ["verify", "data"], folder, READ_ONLY).ended;
  expect(await verified()).toMatchObject({ code: 0 });
  flipBitInLog("<value 0>");
  expect(await verified()).toMatchObject({ code: 1 });
});

test("verify reports a missing format file, and does not call newer data damaged", async () => {
  await createStore("a");
  fs.rmSync(node("format.json"));
  const missing = expect.stringContaining("format.json is missing");
  expect(await runtime(["verify", "data"])).toMatchObject({ status: 1, out: missing });
  fs.writeFileSync(node("format.json"), '{"format":4}');
  const newer = expect.stringMatching(/not checked, because .* has format 4/);
  expect(await runtime(["verify", "data"])).toMatchObject({ status: 3, out: newer });
});

test("compact replaces the file that a symbolic link names", async () => {
  await createStore("a");
  const target = path.join(folder, "elsewhere.mdb");
  fs.renameSync(tableFile(node()), target);
  fs.symlinkSync(target, tableFile(node()));
  const { ino } = fs.statSync(target);
  expect(await runtime(["compact", "data"])).toMatchObject({ status: 0 });
  expect(fs.readlinkSync(tableFile(node()))).toBe(target);
  expect(fs.statSync(target).ino).not.toBe(ino);
  expect(fs.readdirSync(folder).sort()).toEqual(["data", "elsewhere.mdb"]);
  await using kv = await open(store(), PATIENT);
  expect((await kv.get("a"))?.text()).toBe("<value 0>");
});
