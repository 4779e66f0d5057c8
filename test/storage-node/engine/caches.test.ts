// What the engine caches about ranges, against a new computation. The histories stay with a few
// keys and ranges, so that nearly every answer comes from the cache.
import { deepEqual, equal } from "node:assert/strict";
import { test } from "vitest";
import { nextKey } from "../../../shared/model/record.ts";
import { EmptyRanges } from "../../../storage-node/engine/empty-ranges.ts";
import type { CountedPart, CountRange, RegisterHead } from "../../../storage-node/engine/engine.ts";
import { RangeCounts } from "../../../storage-node/engine/range-counts.ts";
import { simulateParts } from "../../simulation/mutants/switches.ts";
import { between, chance, pick, streamsOf } from "../../simulation/world/random.ts";
import { SEED } from "../../support/seed.ts";

simulateParts(4);

const KEYS = Array.from({ length: 26 }, (_, n) => String.fromCharCode(97 + n));

function partsOf(counts: RangeCounts, range: CountRange): CountedPart[] {
  const page = counts.page(range, 256);
  const last = page.at(-1)?.last;
  return last === undefined ? page : [...page, ...partsOf(counts, { ...range, from: nextKey(last) })];
}

test("a cached count follows each write, and the time in both directions", () => {
  const random = streamsOf(SEED)("counts");
  const registers = new Map<string, RegisterHead>();
  const newCounts = (): RangeCounts =>
    new RangeCounts(({ from, to = "~" }, visit) =>
      KEYS.find((key) => key >= from && key < to && registers.has(key) && !visit(key, registers.get(key)!)),
    );
  const cached = newCounts();
  let range = { from: "a", to: "z", time: 1 };
  for (let step = 1; step <= 4_000; step++) {
    const key = pick(random, KEYS)!;
    const before = registers.get(key);
    if (chance(random, 0.3)) {
      registers.delete(key);
      if (before) cached.changed(key);
    } else {
      const tombstone = chance(random, 0.2);
      const expiresAt = tombstone ? 0 : pick(random, [0, between(random, 1, 4)]);
      const after = { version: [1, step], tombstone, expiresAt, valueBytes: 1 } as const;
      registers.set(key, after);
      cached.changed(key, () => [before, after]);
    }
    if (chance(random, 0.4)) range = { ...range, time: between(random, 1, 4) };
    if (chance(random, 0.1)) range = { ...range, from: pick(random, ["a", "d"]), to: pick(random, ["m", "n", "z"]) };
    if (chance(random, 0.1)) partsOf(cached, { ...range, withoutDigests: true });
    else deepEqual(partsOf(cached, range), partsOf(newCounts(), range), `seed ${SEED}, step ${step}`);
  }
});

test("a range is known to be empty only in the slot, and with both bounds, for which that was found", () => {
  const range = { from: "a", to: "b", reverse: false };
  for (const other of [{ to: "c" }, { to: undefined }, { from: "" }]) {
    const ranges = new EmptyRanges();
    equal(ranges.isEmpty(1, range), false);
    ranges.foundEmpty(1, range);
    ranges.foundEmpty(2, { ...range, ...other });
    deepEqual([ranges.isEmpty(1, range), ranges.isEmpty(2, range)], [true, false]);
    equal(ranges.isEmpty(1, { ...range, ...other }), false);
    ranges.clear();
    equal(ranges.isEmpty(1, range), false);
  }
});
