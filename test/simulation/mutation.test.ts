// Plants bugs and expects the simulator to find them. Each test switches one rule of
// docs/protocol.md off, and runs seeds until one of them violates something. A table of the seeds
// that it took is printed at the end.
//
// Some rules protect against the same fault. Then a run without one of them is still correct, and
// only a run without both can fail:
//
// - N2 (fences) and N6-raise. A stamp carries the epoch of its leader. So a node that has answered
//   a new leader refuses the old one by its stamp, even without a fence.
// - N7 (a new member empties the slot first) and M3-extra. Before a new member serves a slot, it is
//   compared with the sealed ones, and keys that only it holds are removed.
//
// Other rules need rare moments. Tests bring these about, and switch the rules off there: W1 and W4
// in watch.test.ts, T2, T3 and T7 to T9 in transactions.test.ts, Q2 in quorum-reads.test.ts, C8-before in
// core/sequencer/update.test.ts, W7 in timelines.test.ts, and C12 in scan/scan.test.ts.
import { afterAll, expect, test } from "vitest";
import { runSeed } from "./run.ts";
import { QUICK, SLOW } from "./scenarios/planted-bugs.ts";
import { SHAPES } from "./scenarios/shapes.ts";
import { LONG } from "../support/long.ts";

const TIMEOUT_MS = LONG ? 1_800_000 : 180_000;

const found: string[] = [];

for (const { without, meaning, shape, seedsMax, first } of LONG ? [...QUICK, ...SLOW] : QUICK) {
  const name = without.join(" + ");
  test(
    `without ${name}, ${meaning}`,
    async () => {
      const startedAt = process.hrtime.bigint();
      for (let seed = first; seed < first + seedsMax; seed++) {
        const scenario = SHAPES[shape];
        const planted = await runSeed(seed, { disabledRules: new Set(without), scenario });
        if (planted.violation === undefined) continue;
        expect((await runSeed(seed, { scenario })).violation, "with the rule").toBeUndefined();
        const seconds = (Number(process.hrtime.bigint() - startedAt) / 1e9).toFixed(1);
        found.push(
          `${name.padEnd(13)} ${shape.padEnd(12)} ${String(seed + 1 - first).padStart(5)} ${seconds.padStart(7)} s  ${meaning}`,
        );
        return;
      }
      expect.fail(`${name} was not found within ${seedsMax} seeds`);
    },
    TIMEOUT_MS,
  );
}

const HEAD = `${"rule".padEnd(13)} ${"scenario".padEnd(12)} ${"seeds".padStart(5)} ${"time".padStart(9)}  without it`;

afterAll(
  () =>
    void process.stdout.write(
      `\nplanted bugs, and the seeds that it took to find them:\n  ${[HEAD, ...found].join("\n  ")}\n`,
    ),
);
