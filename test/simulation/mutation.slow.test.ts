// Mutation testing: switches each rule of docs/internals/protocol-rules.md off, and expects the
// simulator to notice, in a scripted scenario or in random runs. mutants/table.ts plants the bugs,
// and scenarios/planted-bugs.ts says how each one is found.
//
// Scripts and random runs begin at `SEED` (support/seed.ts).
//
// Some rules protect against the same fault. Then a run without one of them is still correct, and
// only a run without both can fail:
//
// - N2 (fences) and N6-raise. A stamp carries the epoch of its leader. So a node that has answered
//   a new leader refuses the old one by its stamp, even without a fence.
// - N7 (a new member empties the slot first) and M3-extra. Before a new member serves a slot, it is
//   compared with the sealed ones, and keys that only it holds are removed.
//
// Other files switch further rules off: W1 and W4 in watch.slow.test.ts, T2, T3, T7 to T9 and T12
// in transactions.slow.test.ts, C8-before in core/sequencer/update.test.ts, W7 in
// timelines.slow.test.ts, and C12 in scan/scan.slow.test.ts. core/sequencer/in-doubt.test.ts has
// C5-all, C8-batch and W6-doubts.
import { describe, expect, test } from "vitest";
import { SEED } from "../support/seed.ts";
import { runSeed } from "./run.ts";
import { PLANTED_BUGS, seedBudget } from "./scenarios/planted-bugs.ts";
import { SHAPES } from "./scenarios/shapes.ts";
import { SCRIPTS } from "./scripts/all.ts";
import { runScript } from "./scripts/script.ts";
import { LONG, variants } from "../support/long.ts";

/** For each script. Fresh seeds show that a script does not depend on lucky latencies. */
const SCRIPT_SEEDS = Number(process.env["PROGRAMS"] ?? (LONG ? 2 : 1));
/** A rarer bug needs a script. Random runs search for those with a script only in the long run. */
const QUICK_HIT_RATE_MIN = 0.1;

test("every planted bug has a script or a high hit rate, and every script has a planted bug", () => {
  expect(PLANTED_BUGS.filter(({ name, hitRate = 0 }) => hitRate < QUICK_HIT_RATE_MIN && !(name in SCRIPTS))).toEqual(
    [],
  );
  expect(PLANTED_BUGS.map(({ name }) => name)).toEqual(expect.arrayContaining(Object.keys(SCRIPTS)));
});

// A failure does not end the test, so that it shows all the seeds that fail.
describe("a scripted scenario", () => {
  for (const { name, without, meaning } of PLANTED_BUGS) {
    const script = SCRIPTS[name];
    if (!script) continue;
    test(`without ${name}, ${meaning}`, async () => {
      for (let seed = SEED; seed < SEED + SCRIPT_SEEDS; seed++) {
        const replay = `SEED=${seed} npm test -- simulation/mutation -t "scenario without ${name},"`;
        const observe = (rules: readonly string[]) => runScript(script, seed, rules).catch((error: unknown) => error);
        expect.soft(await observe([]), `with the rule: ${replay}`).toEqual(script.withRule);
        expect.soft(await observe(without), `without the rule: ${replay}`).toEqual(script.withoutRule);
      }
    });
  }
});

describe(`random runs from seed ${SEED}`, () => {
  const rated = PLANTED_BUGS.filter(({ hitRate }) => hitRate !== undefined);
  const unscripted = rated.filter(({ name }) => !(name in SCRIPTS));
  for (const { name, without, meaning, shape, hitRate = 0 } of variants(unscripted, rated)) {
    test(`without ${name}, ${meaning}`, async () => {
      const scenario = SHAPES[shape];
      const budget = seedBudget(hitRate);
      for (let seed = SEED; seed < SEED + budget; seed++) {
        const planted = await runSeed(seed, { disabledRules: new Set(without), scenario });
        if (planted.violation === undefined) continue;
        expect(planted.violation, "the row in mutants/table.ts is outdated").not.toMatch(/^(Reference|Type)Error/);
        const replay = `with the rule: npm run simulate -- --shape ${shape} --seed ${seed} --trace`;
        expect((await runSeed(seed, { scenario })).violation, replay).toBeUndefined();
        return;
      }
      expect.fail(`${budget} seeds from ${SEED} did not find ${name}: its hit rate is below ${hitRate}`);
    });
  }
});
