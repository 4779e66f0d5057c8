// The small files beside the data: each keeps all of its fields, and counts exactly.
import fs from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { SLOTS } from "../../../shared/limits.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import {
  deleteDamagedData,
  keepDamagedData,
  resumeHealing,
  setDamagedDataAside,
} from "../../../storage-node/engine/directory/set-aside.ts";
import { removeBlankTable, SCRUB_FILE, TABLE_FILE } from "../../../storage-node/engine/table/files.ts";
import { loadScrub, saveScrub } from "../../../storage-node/engine/table/scrub-file.ts";
import { isCrashLoop, StartRecord } from "../../../storage-node/engine/table/starts.ts";
import { removeDirectory, temporaryDirectory } from "../../support/engine/harness.ts";

let directory: string;
const at = (...names: string[]): string => join(directory, ...names);

beforeEach(async () => {
  directory = await temporaryDirectory();
});
afterEach(() => removeDirectory(directory));

test.each([
  ["crash", false],
  ["crash crash", true],
  ["end end crash", false],
  ["crash end crash", true],
  ["crash crash crash end", true],
  ["crash crash check,end", false],
  ["crash crash check,crash", false],
  ["crash check,crash crash", true],
  ["crash crash check,end crash", false],
])("after the runs `%s`, a start sees a crash loop: %s", (runs, expected) => {
  for (const run of runs.split(" ")) {
    const record = new StartRecord(directory, () => {});
    if (run.startsWith("check")) record.forgetCrashes();
    if (run.endsWith("crash")) record.abandon();
    record.end();
  }
  expect(isCrashLoop(directory)).toBe(expected);
});

test("the scrub's file keeps every field, but a copy of the table has not been scrubbed", () => {
  const times = { startedAt: 1, unscrubbedSince: 2, foundAt: 3 };
  const saved = { ...times, slot: SLOTS, after: "a2V5", isHurried: true, isDistrusted: true, damage: [] };
  expect(loadScrub(directory)).toBe("missing");
  fs.writeFileSync(at(TABLE_FILE), "");
  saveScrub(directory, { ...saved, finishedAt: 4 });
  expect(loadScrub(directory)).toMatchObject({ ...saved, finishedAt: 4 });
  fs.copyFileSync(at(TABLE_FILE), at("copy"));
  fs.renameSync(at("copy"), at(TABLE_FILE));
  expect(loadScrub(directory)).toMatchObject(saved);
  expect(loadScrub(directory)).not.toHaveProperty("finishedAt");
});

test("any one wrong field makes the scrub's file damaged", () => {
  const loaded = (fields: object): unknown => {
    fs.writeFileSync(at(SCRUB_FILE), JSON.stringify({ startedAt: 1, slot: 0, damage: [], ...fields }));
    return loadScrub(directory);
  };
  expect(loaded({})).toMatchObject({ slot: 0 });
  const slots = [-1, 0.5, SLOTS + 1].map((slot) => ({ slot }));
  const times = ["startedAt", "unscrubbedSince", "foundAt"].map((name) => ({ [name]: "1" }));
  const others = [{ after: 1 }, { sum: 0 }, { damage: null }, { damage: [{ kind: "unknown", text: "" }] }];
  expect([...slots, ...times, ...others].filter((fields) => loaded(fields) !== "damaged")).toEqual([]);
});

test("a table is only blank with nothing but zeros, and no more than the largest header", async () => {
  const header = Buffer.alloc(128 * 1024);
  const kept = [];
  for (const content of [header, Buffer.alloc(header.length + 1), Buffer.from(header).fill(1, header.length - 1)]) {
    fs.writeFileSync(at(TABLE_FILE), content);
    await removeBlankTable(directory);
    kept.push(fs.existsSync(at(TABLE_FILE)));
  }
  expect(kept).toEqual([false, true, true]);
});

test("a node that heals twice resumes with the latest note, and keeps or deletes both folders", async () => {
  const rejoin = { id: "A" as NodeId, address: "a:1", zone: "東", seeds: ["b:1"], keepsFiles: true };
  fs.writeFileSync(at("not ours"), "");
  for (const finish of [keepDamagedData, deleteDamagedData]) {
    for (const weight of [1, 2]) {
      fs.mkdirSync(at("table"));
      await setDamagedDataAside(directory, { ...rejoin, weight });
    }
    expect(await resumeHealing(directory)).toEqual({ ...rejoin, weight: 2 });
    await finish(directory);
    expect(await resumeHealing(directory)).toBeUndefined();
    const names = fs.readdirSync(directory).filter((name) => !name.includes("lock"));
    expect(names).toEqual(["before-restored-1", "before-restored-2", "not ours"]);
    expect(fs.readdirSync(at("before-restored-2"))).toContain("table");
  }
});
