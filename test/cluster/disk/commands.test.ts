// `verify <directory>` and `compact` on a store of `open`, and what `open` makes of a damaged one.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { verifyDirectory } from "../../../storage-node/engine/directory/offline.ts";
import { flipBitIn, tableFile, zeroPageOf } from "../../support/engine/table-damage.ts";
import { LONG, longTest, sizedBy } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { killingAt, killPoints, listingCalls, wasKilled } from "../../support/processes/kill-points.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { runtime } from "../up/commands.ts";

const KEYS = Array.from({ length: 400 }, (_, number) => `key ${number}`);
const KILLS = Number(process.env["KILLS"] ?? (LONG ? 8 : 2));
const traceable = spawnSync("strace", ["-f", "-o", "/dev/null", "true"]).status === 0;

useOwnFolders();

const store = (): string => path.join(folder, "data");
const node = (): string => path.join(store(), "up", "A");
const valueOf = (key: string): string => `<${key}>`.padEnd(200, ".");

/** A closed store that has everything in its table, and whose last scrub is long ago. */
async function createStore(): Promise<void> {
  const kv = await open(store(), PATIENT);
  await kv.putMany(KEYS.map((key) => [key, valueOf(key)]));
  await kv.close();
  expect(await runtime(["compact", "data"])).toMatchObject({ status: 0, out: expect.stringContaining(" -> ") });
  fs.rmSync(path.join(node(), "table", "scrub"));
}

/** @returns the keys that are absent, and those that fail. All others must be right. */
async function readAll(): Promise<{ readonly absent: string[]; readonly damaged: string[] }> {
  await using kv = await open(store(), PATIENT);
  const [absent, damaged]: [string[], string[]] = [[], []];
  for (const key of KEYS) {
    const entry = await kv.get(key).catch((error: unknown) => {
      expect(error).toMatchObject({ code: "DAMAGED", message: expect.stringContaining(JSON.stringify(key)) });
      return void damaged.push(key);
    });
    if (entry) expect(entry.text()).toBe(valueOf(key));
    else if (!damaged.includes(key)) absent.push(key);
  }
  return { absent, damaged };
}

test("a flipped bit costs one key, which a put or a delete replaces", async () => {
  await createStore();
  for (const key of ["key 7", "key 8"]) flipBitIn(node(), `<${key}>`);
  const { status, out } = await runtime(["verify", "data", "--json"]);
  expect([status, JSON.parse(out)]).toMatchObject([
    1,
    { nodes: [{ result: "damaged", damage: expect.stringContaining('"key 7"') }] },
  ]);
  expect(await readAll()).toEqual({ absent: [], damaged: ["key 7", "key 8"] });
  const kv = await open(store(), PATIENT);
  await kv.put("key 7", valueOf("key 7"));
  await kv.delete("key 8", { found: false });
  await kv.close();
  expect(await readAll()).toEqual({ absent: ["key 8"], damaged: [] });
  expect(await runtime(["verify", "data"])).toMatchObject({ status: 0, out: expect.stringContaining(": intact") });
});

test("salvage keeps all that a lost page has not held, and counts the rest", async () => {
  await createStore();
  zeroPageOf(node(), "<key 7>");
  const { absent, damaged } = await readAll();
  expect({ absent, has7: damaged.includes("key 7"), isFew: damaged.length < 30 }).toEqual({
    absent: [],
    has7: true,
    isFew: true,
  });
  expect(await runtime(["compact", "data"])).toMatchObject({ status: 3, err: expect.stringContaining("--salvage") });
  const { status, out } = await runtime(["compact", "data", "--salvage"]);
  expect([status, out]).toEqual([0, expect.stringContaining(`Lost: ${damaged.length} keys`)]);
  expect(await readAll()).toEqual({ absent: damaged, damaged: [] });
  expect(fs.existsSync(path.join(node(), "before-salvage-1.mdb"))).toBe(true);
});

longTest("open gives back the space of a few large values that an idle store has deleted", async () => {
  const large = KEYS.slice(0, 40);
  let kv = await open(store(), PATIENT);
  await kv.putMany(large.map((key) => [key, "v".repeat(400_000)]));
  await kv.close();
  await runtime(["compact", "data"]);
  const { size } = fs.statSync(tableFile(node()));
  const stateCopy = (): string => fs.readFileSync(path.join(node(), "table", "state"), "utf8");
  kv = await open(store(), PATIENT);
  const state = stateCopy();
  await kv.deleteMany(large);
  await until("the checkpoint", () => stateCopy() !== state);
  await kv.close();
  await (await open(store(), PATIENT)).close();
  expect(fs.statSync(tableFile(node())).size).toBeLessThan(size / 4);
});

test("both commands refuse an open store, and a directory without data", async () => {
  await using _kv = await open(store(), PATIENT);
  fs.mkdirSync(path.join(folder, "empty"));
  for (const command of ["verify", "compact"]) {
    expect((await runtime([command, "data"])).err).toContain("stop it first");
    expect(await runtime([command, "empty"])).toMatchObject({
      status: 2,
      err: expect.stringContaining("no data of Holdfast"),
    });
  }
  expect(fs.readdirSync(path.join(folder, "empty"))).toEqual([]);
});

test.skipIf(!traceable)(
  "a kill at any system call of compact leaves the old table or the new one",
  sizedBy("KILLS"),
  async () => {
    await createStore();
    const kv = await open(store(), PATIENT);
    await kv.delete("key 0");
    await kv.close();
    const [before, trace] = [path.join(folder, "before"), path.join(folder, "..", `${path.basename(folder)}.trace`)];
    fs.renameSync(store(), before);
    const compact = async (wrapper: readonly string[]): Promise<string> => {
      fs.rmSync(store(), { recursive: true, force: true });
      fs.cpSync(before, store(), { recursive: true });
      await startProgram("runtime", ["compact", "data"], folder, wrapper).ended;
      const calls = fs.readFileSync(trace, "utf8");
      fs.rmSync(trace);
      return calls;
    };
    const random = seededRandom(SEED);
    const all = killPoints(await compact(listingCalls(trace)), folder);
    const swap = all.filter(({ call, file }) => call.startsWith("rename") && file.endsWith("copy/data.mdb"));
    const others = all.filter((point) => !swap.includes(point)).toSorted(() => random() - 0.5);
    expect(swap).toHaveLength(1);
    for (const point of [...swap, ...others].slice(0, KILLS)) {
      const isKilled = wasKilled(await compact(killingAt(point, folder, trace)));
      expect(isKilled || !swap.includes(point)).toBe(true);
      expect(await readAll(), JSON.stringify(point)).toEqual({ absent: ["key 0"], damaged: [] });
      expect((await verifyDirectory(node(), { progress: () => {} })).damage).toEqual([]);
      expect(fs.readdirSync(path.dirname(tableFile(node())))).not.toContain("copy");
    }
  },
);
