// The generator of damage to a stopped store: random lives of `open`, with and without a
// checkpoint, and then damage to any file of its node, or to its position.
//
// `verify` finds the damage, or it is harmless, or it has only cut the log's end after a crash.
// Salvage keeps every key that no damaged batch has, says what it lacks, and repeats no version.
// `DAMAGES=1000` sets the number of damages, and `FIRST` skips to one of them.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { compact, verify } from "../../../coordinator/cli/data-directories.ts";
import { fencingTokenOf } from "../../../shared/client/locks/lock.ts";
import { HEADER_BYTES } from "../../../storage-node/engine/wal/format.ts";
import { LONG, sizedBy } from "../../support/long.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { batchesIn, data, folder, opened, useDataDirectories } from "./folders.ts";

const DAMAGES = Number(process.env["DAMAGES"] ?? (LONG ? 100 : 10));
const FIRST = Number(process.env["FIRST"] ?? 0);
const DAMAGES_PER_STORE = LONG || DAMAGES > 100 ? 20 : 5;

useDataDirectories();

type Below = (count: number) => number;

interface Store {
  /** All values that each key has had. Undefined: absent. */
  readonly histories: Map<string, (string | undefined)[]>;
  readonly lastToken: bigint;
  readonly hasCrashed: boolean;
}

function belowOf(seed: number): Below {
  const random = seededRandom(seed);
  return (count) => Math.floor(random() * count);
}

async function compacted(directory: string, salvage: boolean) {
  for await (const node of compact(directory, salvage, () => {})) return node;
  throw new Error("there is no node");
}

async function writeStore(below: Below): Promise<Store> {
  fs.rmSync(data, { recursive: true, force: true });
  const histories: Store["histories"] = new Map();
  const keys = [3, 30, 300][below(3)]!;
  const anyKey = () => `<key ${below(keys)}>`;
  const noted = <Value extends string | undefined>(key: string, value: Value) => {
    histories.set(key, [...(histories.get(key) ?? [undefined]), value]);
    return [key, value] as const;
  };
  const entries = (count: number) =>
    [...new Set(Array.from({ length: count }, anyKey))].map((key) => noted(key, `${below(1e9)}`.padEnd(4 ** below(7))));
  const position = path.join(data, "up", "position");
  for (let lives = 1 + below(3); ; lives--) {
    const kv = await opened();
    const atOpening = fs.readFileSync(position);
    const steps = [
      () => kv.putMany(entries(1 + below(keys / 3))),
      () => kv.delete(noted(anyKey(), undefined)[0]),
      () =>
        entries(3)
          .reduce((commit, entry) => commit.put(...entry), kv.atomic())
          .commit(),
    ];
    for (let count = below(25); count > 0; count--) await steps[below(steps.length)]!();
    const { version } = await kv.put(...entries(1)[0]!);
    await kv.close();
    const hasCrashed = below(4) === 0;
    if (hasCrashed) fs.writeFileSync(position, atOpening);
    else if (below(3) === 0) await compacted(data, false);
    if (lives === 1) return { histories, lastToken: fencingTokenOf(version), hasCrashed };
  }
}

/** By their names in the store. */
function filesOf(directory: string): Map<string, Buffer> {
  const store = path.join(directory, "up");
  const names = fs.readdirSync(store, { recursive: true, encoding: "utf8" }).sort();
  const files = names.filter((name) => /^A\/|^position/.test(name) && fs.statSync(path.join(store, name)).isFile());
  return new Map(files.map((name) => [name, fs.readFileSync(path.join(store, name))]));
}

/** Most bytes of a log are unused, so it aims at a batch. @returns what it has done */
function damage(file: string, below: Below): string {
  const bytes = fs.readFileSync(file);
  const batches = batchesIn(file, bytes);
  const { at: start = 0, end = bytes.length } = batches[below(batches.length)] ?? {};
  const at = start + below(below(5) === 0 ? HEADER_BYTES : end - start);
  const block = (size: number) => bytes.subarray(at - (at % size), at - (at % size) + size);
  const kind = (["flip", "flip", "flip", "zeros", "noise", "cut", "delete"] as const)[below(7)];
  if (kind === "flip") bytes[at]! ^= 1 << below(8);
  if (kind === "zeros") block(4096).fill(0);
  if (kind === "noise") block(512).set(block(512).map(() => below(256)));
  if (kind === "delete") fs.rmSync(file);
  else fs.writeFileSync(file, kind === "cut" ? bytes.subarray(0, at) : bytes);
  return `${kind} at byte ${at}`;
}

/** @returns the keys that lack their latest value */
async function outdatedKeys(directory: string, { histories, lastToken }: Store): Promise<string[]> {
  await using kv = await opened(directory);
  const outdated = [];
  for (const [key, history] of histories) {
    const value = (await kv.get(key))?.text();
    if (!history.includes(value)) throw new Error(`${key} has a value that was never written`);
    if (value !== history.at(-1)) outdated.push(key);
  }
  expect(fencingTokenOf((await kv.put("next", "")).version)).toBeGreaterThan(lastToken);
  return outdated;
}

/** @returns the outcome */
async function judge(directory: string, store: Store, name: string, isFlip: boolean): Promise<string> {
  const files = filesOf(directory);
  const batches = [...filesOf(data)].flatMap((file) => batchesIn(...file));
  const hit = batches.filter((one) => files.get(one.name)?.subarray(one.at, one.end).equals(one.bytes) !== true);
  const isUntouched = (key: string) => !hit.some(({ bytes }) => bytes.includes(key));
  const [verified] = await verify(directory, () => {});
  const after = filesOf(directory);
  const isChanged = (file: string) => !files.has(file) || after.get(file)?.equals(files.get(file)!) !== true;
  expect([...files.keys(), ...after.keys()].filter((file) => file !== "A/table/scrub" && isChanged(file))).toEqual([]);
  if (verified?.result === "unchecked") {
    expect(JSON.parse(String(files.get("A/format.json"))).format).toBeGreaterThan(3);
    return "taken for a newer format";
  }
  if (verified?.result === "intact") {
    if (hit.length > 0) expect([store.hasCrashed, hit.at(-1) === batches.at(-1)]).toEqual([true, true]);
    expect((await outdatedKeys(directory, store)).filter(isUntouched)).toEqual([]);
    return hit.length === 0 ? "harmless" : "torn tail";
  }
  if (hit.length > 0) await expect(opened(directory)).rejects.toThrow(/compact \S+ --salvage/);
  const result = await compacted(directory, true).catch((error: Error) => error);
  if (result instanceof Error) {
    expect(result.message).toContain("no key in");
    expect(batches.filter((one) => !hit.includes(one) && one.bytes.includes("<key ")).length).toBe(0);
    return "nothing readable";
  }
  const { log, lost = [], doubtfulSlots = [] } = result.salvage ?? {};
  const outdated = await outdatedKeys(directory, store);
  expect(log !== undefined).toBe(hit.length > 0);
  if (name !== "A/table/data.mdb") expect(outdated.filter(isUntouched)).toEqual([]);
  else if (outdated.length > 0) expect(lost.length + doubtfulSlots.length).toBeGreaterThan(0);
  if (log && files.has(name))
    expect(fs.readFileSync(path.join(log.kept, path.basename(name))).equals(files.get(name)!)).toBe(true);
  if (log && isFlip) expect(outdated.filter((key) => !log.keys.includes(key)).slice(1)).toEqual([]);
  return outdated.length === 0 ? "salvaged whole" : "salvaged with losses";
}

test(`${DAMAGES} damages to any file of a stopped store are harmless, or salvaged`, sizedBy("DAMAGES"), async () => {
  const outcomes: Record<string, number> = {};
  let store: Store | undefined;
  for (let number = FIRST; number < DAMAGES; number++) {
    if (!store || number % DAMAGES_PER_STORE === 0)
      store = await writeStore(belowOf(SEED + Math.floor(number / DAMAGES_PER_STORE)));
    const below = belowOf(SEED * 7_919 + number);
    const directory = path.join(folder, `copy-${number}`);
    fs.cpSync(data, directory, { recursive: true });
    const isLog = below(3) === 0;
    const files = [...filesOf(data)].filter((file) => !isLog || batchesIn(...file).length > 0);
    const [name] = files[below(files.length)]!;
    const what = damage(path.join(directory, "up", name), below);
    const outcome = await judge(directory, store, name, what.startsWith("flip")).catch((error: Error) => {
      throw new Error(`damage ${number} of seed ${SEED}: ${name}, ${what}`, { cause: error });
    });
    outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    fs.rmSync(directory, { recursive: true });
  }
  console.log(`${DAMAGES} damages: ${JSON.stringify(outcomes)}`);
});
