// What a background scrub costs puts and gets of `open`. The scrub is a week behind, so it uses all
// the time that it may take. One that is on schedule checks a slot every two minutes.
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { open } from "../../coordinator/embedded/embedded.ts";
import { assert } from "../../shared/assert.ts";
import { compactDirectory } from "../../storage-node/engine/directory/offline.ts";
import { PATIENT } from "../support/patient.ts";
import type { Single } from "./report/figures.ts";

const KEYS = 300_000;
const VALUE = "v".repeat(100);
const ROUNDS = 5;
const IN_FLIGHT = 64;
const WARM_MS = 500;
const MEASURE_MS = 2_000;
const WEEK_MS = 7 * 86_400_000;
const OPERATIONS = ["get", "put"] as const;

type Rates = Record<(typeof OPERATIONS)[number], number>;

export async function scrub(note: (line: string) => void): Promise<Single[]> {
  const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-scrub-"));
  try {
    await fill(path.join(folder, "filled"));
    const rounds: (readonly [on: Rates, off: Rates])[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      note(`scrub · round ${round + 1} of ${ROUNDS}`);
      const isOnFirst = round % 2 === 0;
      const [first, second] = [await measure(folder, isOnFirst), await measure(folder, !isOnFirst)];
      rounds.push(isOnFirst ? [first, second] : [second, first]);
    }
    return OPERATIONS.map((name) => {
      const percents = rounds.map(([on, off]) => (100 * on[name]) / off[name]).toSorted((a, b) => a - b);
      return {
        name: `${name}s of open during a scrub`,
        value: percents[ROUNDS >> 1] as number,
        unit: "% of the usual rate",
      };
    });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

async function fill(store: string): Promise<void> {
  const kv = await open(store, PATIENT);
  await kv.putMany(Array.from({ length: KEYS }, (_, number) => [`key ${number}`, VALUE] as const));
  await kv.close();
  await compactDirectory(path.join(store, "up", "A"), { salvage: false, progress: () => {} });
}

async function measure(folder: string, isScrubbing: boolean): Promise<Rates> {
  const store = path.join(folder, "measured");
  const position = path.join(store, "up", "A", "table", "scrub");
  rmSync(store, { recursive: true, force: true });
  cpSync(path.join(folder, "filled"), store, { recursive: true });
  writeFileSync(position, JSON.stringify({ startedAt: Date.now() - (isScrubbing ? WEEK_MS : 0), slot: 0, damage: [] }));
  await using kv = await open(store, PATIENT);
  const key = (): string => `key ${Math.floor(Math.random() * KEYS)}`;
  const rates = { get: await rateOf(() => kv.get(key())), put: await rateOf(() => kv.put(key(), VALUE)) };
  const { slot } = JSON.parse(readFileSync(position, "utf8")) as { readonly slot: number };
  assert(slot > 0 === isScrubbing, "the scrub runs for the whole round, or not at all");
  return rates;
}

async function rateOf(operation: () => Promise<unknown>): Promise<number> {
  const from = performance.now() + WARM_MS;
  let count = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() < from + MEASURE_MS) {
      await operation();
      if (performance.now() > from) count++;
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller));
  return count;
}
