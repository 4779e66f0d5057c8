// M13 on a real directory: a copy is complete or absent, and a lack of room is no reason to erase.
import fs from "node:fs";
import { join } from "node:path";
import { pino } from "pino";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { copyDataAside, missingRoom } from "../../storage-node/engine/directory/kept-copy.ts";
import { realFiles } from "../../storage-node/engine/wal/files.ts";
import { FileKeeper } from "../../storage-node/file-keeper.ts";
import { removeDirectory, temporaryDirectory } from "../support/engine/harness.ts";
import { until } from "../support/polling.ts";

const LOSS = "7.0 leader";
let directory: string;
let logged: string;
let restarts: Promise<void>[];
const at = (name: string): string => join(directory, name);
const folders = (): string[] => fs.readdirSync(directory).filter((name) => name.startsWith("before-"));

beforeEach(async () => {
  directory = await temporaryDirectory();
  logged = "";
  restarts = [];
  fs.mkdirSync(at("table"));
  for (const name of ["format.json", "table/data.mdb"]) fs.writeFileSync(at(name), name);
});
afterEach(() => {
  vi.restoreAllMocks();
  return removeDirectory(directory);
});

function start(acceptsOldData = false): Promise<FileKeeper> {
  const log = pino({}, { write: (line) => void (logged += line) });
  return FileKeeper.open({ directory, acceptsOldData, log, restart: (_why, step) => void restarts.push(step()) });
}

/** The file is sparse, so it takes no space itself. */
async function outgrowDisk(): Promise<void> {
  fs.truncateSync(at("table/data.mdb"), await realFiles.freeBytes(directory));
}

test("a node without room waits, copies its files once it has room, and remembers that", async () => {
  await outgrowDisk();
  const keeper = await start();
  keeper.keep(LOSS);
  await until("the refusal", () => logged.includes("It serves once you free"));
  expect([keeper.hasKept(LOSS), restarts, folders()]).toEqual([false, [], []]);

  fs.truncateSync(at("table/data.mdb"), 5);
  keeper.keep(LOSS);
  await until("the restart", () => restarts.length > 0);
  await Promise.all(restarts);
  expect(fs.readFileSync(at("before-restored-1/table/data.mdb"), "utf8")).toBe("table");
  const restarted = await start();
  expect([restarted.hasKept(LOSS), restarted.hasKept("8.0 leader")]).toEqual([true, false]);
});

test("the space that it asks for suffices although its files grow meanwhile", async () => {
  await outgrowDisk();
  vi.spyOn(realFiles, "freeBytes").mockResolvedValue(0);
  const keeper = await start();
  keeper.keep(LOSS);
  await until("the refusal", () => logged.includes("It serves once you free"));
  vi.spyOn(realFiles, "freeBytes").mockResolvedValue(Number(/free (\d+) MiB/.exec(logged)?.[1]) * 1024 ** 2);
  fs.truncateSync(at("table/data.mdb"), fs.statSync(at("table/data.mdb")).size + 2 * 1024 ** 2);
  expect(await missingRoom(directory)).toBeLessThan(0);
});

test("with --accept-old-data, a node without room continues without a copy", async () => {
  await outgrowDisk();
  const keeper = await start(true);
  keeper.keep(LOSS);
  await until("the warning", () => logged.includes("It continues without one"));
  expect([keeper.hasKept(LOSS), restarts, folders()]).toEqual([true, [], []]);
});

test("a copy that fails or is interrupted does not count, and is deleted", async () => {
  fs.mkdirSync(at("position")); // cannot be copied as a file
  await expect(copyDataAside(directory, LOSS)).rejects.toThrow(/copyfile/);
  expect(folders()).toEqual([]);

  fs.mkdirSync(at("before-copying"));
  fs.writeFileSync(at("before-copying/loss"), LOSS);
  expect([(await start()).hasKept(LOSS), folders()]).toEqual([false, []]);
});
