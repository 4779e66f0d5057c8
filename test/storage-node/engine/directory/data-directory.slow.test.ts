// Which data directories the engine opens, and which it refuses.
import { cp, mkdir, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { FORMAT_FILE } from "../../../../storage-node/engine/directory/format-file.ts";
import { DataDirectoryError } from "../../../../storage-node/engine/directory/errors.ts";
import { type FileLayer, realFiles } from "../../../../storage-node/engine/wal/files.ts";
import { DiskHarness, removeDirectory, temporaryDirectory } from "../../../support/engine/harness.ts";
import { fixtureRecords } from "../../../support/engine/fixture.ts";
import { EngineModel } from "../../../support/engine/model.ts";
import { value, write } from "../../../contract/engine.ts";

const FIXTURES = join(import.meta.dirname, "../../../fixtures");

let directory: string;

beforeEach(async () => {
  directory = await temporaryDirectory();
});

afterEach(async () => {
  await removeDirectory(directory);
});

/** Opens, writes one register and closes. */
async function used(): Promise<void> {
  const harness = await DiskHarness.open({ directory });
  await harness.settled(harness.engine.append([write("apple", value(1))]));
  await harness.close();
}

async function refusal(): Promise<Error> {
  const harness = DiskHarness.open({ directory });
  await expect(harness).rejects.toThrow(DataDirectoryError);
  return harness.then(
    () => new Error("opened"),
    (error: Error) => error,
  );
}

test("a new directory gets an incarnation, and keeps it", async () => {
  await used();
  const { format, incarnation } = JSON.parse(await readFile(join(directory, FORMAT_FILE), "utf8")) as Record<
    string,
    unknown
  >;
  expect(format).toBe(3);
  const harness = await DiskHarness.open({ directory });
  expect(harness.engine.recovered.identity.incarnation).toBe(incarnation);
  await harness.close();
});

test("older programs refuse a directory that may get partition keys, because it is in no cluster yet", async () => {
  await used();
  const path = join(directory, FORMAT_FILE);
  await writeFile(path, (await readFile(path, "utf8")).replace('"format":3', '"format":2'));
  await (await DiskHarness.open({ directory })).close();
  expect(JSON.parse(await readFile(path, "utf8"))).toMatchObject({ format: 3 });
});

test("the error for a newer format names the program that wrote it", async () => {
  await used();
  await writeFile(join(directory, FORMAT_FILE), '{"format":4,"incarnation":"i","program":"holdfast 3.0.0"}');
  expect((await refusal()).message).toBe(
    `the data in ${directory} has format 4 (written by holdfast 3.0.0), and this program can only read format 3. Use the version that wrote the data, or a newer one`,
  );
});

test.each(["", "not JSON", "{}", '{"format":"1","incarnation":"i"}', '{"format":1}'])(
  "a damaged format file is refused: %j",
  async (text) => {
    await used();
    await writeFile(join(directory, FORMAT_FILE), text);
    expect((await refusal()).message).toMatch(/format\.json is damaged/);
  },
);

test("a directory with a log but no format file is refused", async () => {
  await used();
  await rm(join(directory, FORMAT_FILE));
  expect((await refusal()).message).toMatch(/contains a log, but format\.json is missing/);
});

test("a directory without its table is refused, because the cluster still counts on the lost data", async () => {
  await used();
  await rm(join(directory, "table"), { recursive: true });
  expect((await refusal()).message).toMatch(/the table in .* is missing or empty/);
});

test("the error for a damaged table says what to do", async () => {
  await used();
  await writeFile(join(directory, "table", "data.mdb"), Buffer.alloc(65_536, 0x55));
  expect((await refusal()).message).toMatch(/the table in .* is damaged\. To keep what is intact: .* --salvage$/);
});

test("if the first start was interrupted before it wrote the format file, the next start continues", async () => {
  await used();
  const names = await readdir(directory);
  for (const name of names.filter((one) => one.startsWith("log-") || one === FORMAT_FILE))
    await rm(join(directory, name));
  const harness = await DiskHarness.open({ directory });
  const text = await readFile(join(directory, FORMAT_FILE), "utf8");
  expect(text).toContain(harness.engine.recovered.identity.incarnation);
  await harness.close();
});

const PROBE_BYTES = 128 * 1024;

async function writeTable(bytes: Buffer): Promise<void> {
  await mkdir(join(directory, "table"), { recursive: true });
  await writeFile(join(directory, "table", "data.mdb"), bytes);
}

test.each([4096, PROBE_BYTES])("%i zeros from an earlier release's probe for space are no damage", async (bytes) => {
  await writeTable(Buffer.alloc(bytes));
  await used();
  expect((await readdir(join(directory, "table"))).sort()).toEqual(["data.mdb", "lock.mdb", "state"]);
});

test.each([
  ["is longer than the probe", Buffer.alloc(PROBE_BYTES + 1), false],
  ["has more than zeros", Buffer.alloc(PROBE_BYTES).fill(1, PROBE_BYTES - 1), false],
  ["was in use", Buffer.alloc(PROBE_BYTES), true],
])("a table that begins with zeros is refused and kept if it %s", async (_, bytes, wasUsed) => {
  if (wasUsed) await used();
  await writeTable(bytes);
  expect((await refusal()).message).toContain("is damaged");
  expect(bytes.equals(await readFile(join(directory, "table", "data.mdb")))).toBe(true);
});

test("a refused directory is not locked", async () => {
  await used();
  const good = await readFile(join(directory, FORMAT_FILE));
  await writeFile(join(directory, FORMAT_FILE), '{"format":9,"incarnation":"i"}');
  await refusal();
  await writeFile(join(directory, FORMAT_FILE), good);
  const harness = await DiskHarness.open({ directory });
  expect(harness.engine.read(7, "apple")).toEqual(value(1));
  await harness.close();
});

const RELEASES = [
  ["data-format-1", false],
  ["data-format-1-expiry", true],
  ["data-format-2", true],
  ["data-format-3", true],
] as const;

test.each(RELEASES)("the data of an earlier release opens whole: %s", async (fixture, expires) => {
  await cp(join(FIXTURES, fixture), directory, { recursive: true });
  const harness = await DiskHarness.open({ directory });
  const { table, log } = fixtureRecords(expires);
  const records = [...table, ...log];
  const slots = [0, 1, 2, 3];
  const { engine } = harness;
  expect(engine.position).toBe(records.length);
  expect(engine.tailCut).toBe(false);
  EngineModel.of(records).matches(engine, "fixture", { recovered: true, slots });
  const purges = slots.map((slot) => ({ type: "purge", slot, upTo: [3, 0] }) as const);
  await harness.settled(engine.append(purges));
  await harness.purged();
  EngineModel.of([...records, ...purges]).matches(engine, "after a purge", { recovered: false, slots });
  expect(slots.map((slot) => engine.summary(slot).tombstones)).toEqual([0, 0, 0, 0]);
  await engine.checkpoint();
  await harness.close();
  await harness.reopen();
  await harness.purged();
  EngineModel.of([...records, ...purges]).matches(harness.engine, "reopened", { recovered: true, slots });
  await harness.close();
});

test.each(["data-format-1", undefined])(
  "only the owner can read the data, also that of an earlier release: %s",
  async (fixture) => {
    const aside = join(directory, "before-restored-1");
    if (fixture !== undefined)
      for (const place of [directory, aside]) await cp(join(FIXTURES, fixture), place, { recursive: true });
    await writeFile(join(directory, "notes.txt"), "a file of the user", { mode: 0o644 });
    await used();
    const names = [...(await readdir(directory)), "table/data.mdb", "table/lock.mdb"];
    const modes = await Promise.all(names.map(async (name) => (await stat(join(directory, name))).mode));
    const openToAll = names.filter((_name, index) => ((modes[index] ?? 0) & 0o044) !== 0);
    expect(openToAll.sort()).toEqual(["notes.txt", "table"]);
  },
);

test("the new format number is written before anything else changes, so that older programs refuse the data", async () => {
  await cp(join(FIXTURES, "data-format-1"), directory, { recursive: true });
  const before = await readFile(join(directory, "table/data.mdb"));
  const killed = (): Promise<never> => Promise.reject(new Error("the process was killed"));
  const files: FileLayer = {
    ...realFiles,
    open: (path, how) => (path.endsWith(FORMAT_FILE) ? killed() : realFiles.open(path, how)),
  };
  await expect(DiskHarness.open({ directory, files })).rejects.toThrow("killed");
  expect(before.equals(await readFile(join(directory, "table/data.mdb")))).toBe(true);
  const { incarnation } = JSON.parse(await readFile(join(directory, FORMAT_FILE), "utf8")) as { incarnation: string };
  await (await DiskHarness.open({ directory })).close();
  expect(JSON.parse(await readFile(join(directory, FORMAT_FILE), "utf8"))).toMatchObject({ format: 2, incarnation });
});

test("data of an earlier release opens on a full disk", async () => {
  await cp(join(FIXTURES, "data-format-1"), directory, { recursive: true });
  const full = Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
  const files: FileLayer = {
    ...realFiles,
    open: (path, how) => (how.create ? Promise.reject(full) : realFiles.open(path, how)),
  };
  const harness = await DiskHarness.open({ directory, files });
  expect(JSON.parse(await readFile(join(directory, FORMAT_FILE), "utf8"))).toMatchObject({ format: 2 });
  while (harness.engine.admission !== "nothing") await new Promise((resolve) => setTimeout(resolve, 1));
  await harness.close();
});

test.each(["data.mdb", "lock.mdb"])("if %s cannot be opened, the error names it", async (name) => {
  await used();
  await rm(join(directory, "table", name));
  await mkdir(join(directory, "table", name));
  await expect(DiskHarness.open({ directory })).rejects.toThrow(/^EISDIR/);
});
