// Scans, `check` and `repair` on a real table in which random values have a flipped bit.
import fs from "node:fs";
import path from "node:path";
import fc from "fast-check";
import { expect, test, vi } from "vitest";
import type { KvClient, KvError } from "../../../../shared/client/client.ts";
import { openDiskEngine } from "../../../../storage-node/engine/disk-engine.ts";
import { folder, opened, useDataDirectories } from "../../../coordinator/embedded/folders.ts";
import { LONG } from "../../../support/long.ts";
import { toArray } from "../../../support/to-array.ts";
import { declared, fill, names, prepared, UNIQUE } from "./users.ts";

useDataDirectories();

const IDS = names(60);
const STRAY = "users::email.1:=nobody#";

/** By the flags in the header of its page. A branch page has some of the keys, too. */
const isInLeaf = (file: Buffer, at: number): boolean => (file.readUInt16LE(at - (at % 4_096) + 18) & 2) !== 0;

/** Flips a bit of each checksum, which follows its key in a leaf of LMDB. */
async function damage(store: string, keys: readonly string[]): Promise<void> {
  const directory = path.join(store, "up", "A");
  const engine = await openDiskEngine({ directory, events: { durable: () => {}, failed: () => {} } });
  await engine.checkpoint();
  await engine.close();
  const file = path.join(directory, "table", "data.mdb");
  const bytes = fs.readFileSync(file);
  for (const key of keys.map((own) => `app:${own}`))
    for (let at = bytes.indexOf(key); at >= 0; at = bytes.indexOf(key, at + 1))
      if (isInLeaf(bytes, at)) bytes.writeUInt8(bytes.readUInt8(at + key.length + 1) ^ 1, at + key.length + 1);
  fs.writeFileSync(file, bytes);
}

async function scanPastDamage(kv: KvClient, pageKeys: number) {
  const found = { intact: [] as string[], damaged: [] as string[] };
  let cursor: string | undefined;
  do {
    try {
      const page = await kv.scanPage({ prefix: "users::", cursor, pageKeys, values: true });
      found.intact.push(...page.keys);
      ({ cursor } = page);
    } catch (error) {
      const details = (error as KvError).details as { key: string; cursor: string };
      found.damaged.push(details.key);
      ({ cursor } = details);
    }
  } while (cursor !== undefined);
  return found;
}

test("a scan resumes after each damaged key, and repair leaves only the damaged records", async () => {
  vi.spyOn(process, "emitWarning").mockReturnValue();
  const places = fc.uniqueArray(fc.nat(3 * IDS.length), { minLength: 12, maxLength: 30 });
  const property = fc.asyncProperty(places, fc.constantFrom(3, 1_000), async (chosen, pageKeys) => {
    const store = fs.mkdtempSync(path.join(folder, "store-"));
    const first = await opened(store);
    await fill(await prepared(UNIQUE, first.prefix("app:")), IDS);
    await first.put(`app:${STRAY}`, "nobody");
    const keys = (await toArray(first.prefix("app:").scan({ prefix: "users::" }))).sort();
    await first.close();
    const damaged = keys.filter((key, place) => chosen.includes(place) || key === STRAY);
    await damage(store, damaged);

    await using root = await opened(store);
    const kv = root.prefix("app:");
    const scanned = await scanPastDamage(kv, pageKeys);
    expect(scanned.damaged.sort()).toEqual(damaged);
    expect([...scanned.intact, ...damaged].sort()).toEqual(keys);

    const users = declared(UNIQUE, kv);
    for (const problems of [await users.check(), await users.repair()])
      expect(problems.flatMap((problem) => ("damaged" in problem ? problem.key : [])).sort()).toEqual(damaged);
    const records = damaged.filter((key) => key.includes("record:"));
    expect((await users.check()).map(({ key }) => key).sort()).toEqual(records);

    for (const key of records) await kv.delete(key, { found: false });
    await users.repair();
    expect(await users.check()).toEqual([]);
    expect(await users.count("rank", { rank: 3 })).toBe(IDS.length - records.length);
  });
  await fc.assert(property, { numRuns: LONG ? 10 : 1, endOnFailure: true });
});
