// Compares the checker with a brute-force search, and runs it on long random histories.

import { describe, expect, test } from "vitest";
import {
  ALL_NAMES,
  below,
  COUNTING,
  isLinearizableByBruteForce,
  knownBy,
  lateStaleRead,
  mutate,
  mutateOften,
  pick,
  randomExecution,
  type Shape,
  verdictOf,
  WITH_APPENDS,
} from "../../support/histories.ts";
import { LONG } from "../../support/long.ts";
import { seededRandom } from "../../support/random.ts";
import { serializeHistory } from "./history.ts";
import { checkHistory } from "./linearizability.ts";

/** How many random histories are tried, each also with mistakes in it. */
const HISTORIES = LONG ? 5_000 : 1_500;
const EXPIRING_HISTORIES = LONG ? 3_000 : 1_000;

describe("random histories", () => {
  test("the checker agrees with brute force on small histories", () => {
    const tally = { linearizable: 0, violation: 0, undecided: 0 };
    for (let seed = 1; seed <= HISTORIES; seed++) {
      const random = seededRandom(seed);
      const shape = {
        count: 2 + below(random, 6),
        stretch: pick(random, [40, 150, 300, 700]),
        unknownShare: pick(random, [0, 0.3, 0.6]),
        tellingShare: pick(random, [0, 0.5, 1]),
        names: pick(random, [ALL_NAMES, WITH_APPENDS, COUNTING]),
      };
      const execution = randomExecution(random, shape);
      if (execution.length === 0) continue;
      expect(verdictOf(checkHistory(execution)), `seed ${seed}\n${serializeHistory(execution)}`).toBe("linearizable");
      for (const operations of [execution, mutateOften(random, execution, 1), mutateOften(random, execution, 4)]) {
        const verdict = verdictOf(checkHistory(operations)) as keyof typeof tally;
        const wanted = isLinearizableByBruteForce(operations) ? "linearizable" : "violation";
        expect(verdict, `seed ${seed}\n${serializeHistory(operations)}`).toBe(wanted);
        tally[verdict]++;
      }
    }
    // There were enough of both kinds.
    expect(tally.linearizable).toBeGreaterThan(HISTORIES / 2);
    expect(tally.violation).toBeGreaterThan(HISTORIES * 0.3);
  });

  test("with expiring values, no correct history is refused, and nearly every wrong one is", () => {
    let found = 0;
    let missed = 0;
    for (let seed = 1; seed <= EXPIRING_HISTORIES; seed++) {
      const random = seededRandom(seed);
      const shape = {
        count: 2 + below(random, 6),
        stretch: pick(random, [40, 150]),
        unknownShare: pick(random, [0, 0.3]),
        tellingShare: pick(random, [0, 1]),
        names: pick(random, [WITH_APPENDS, COUNTING]),
        lifetimes: true,
      };
      const execution = randomExecution(random, shape);
      if (execution.length === 0) continue;
      for (const operations of [execution, mutate(random, execution)]) {
        const isRefused = checkHistory(operations).ok === false;
        const isWrong = !isLinearizableByBruteForce(operations);
        expect(isRefused && !isWrong, `seed ${seed}\n${serializeHistory(operations)}`).toBe(false);
        if (isRefused) found++;
        else if (isWrong) missed++;
      }
    }
    expect(found).toBeGreaterThan(EXPIRING_HISTORIES / 6);
    expect(missed).toBeLessThan(found / 50);
  });

  test("an explanation ends with the first answer that makes the history fail", () => {
    let explained = 0;
    for (let seed = 1; seed <= 400; seed++) {
      const random = seededRandom(seed);
      const shape = { count: 7, stretch: 150, unknownShare: 0.2, tellingShare: 1, names: ALL_NAMES };
      const operations = mutate(random, randomExecution(random, shape));
      const result = checkHistory(operations);
      if (result.ok !== false) continue;
      const moment = Number(/answer at (-?\d+)/.exec(result.explanation)?.[1]);
      expect(isLinearizableByBruteForce(knownBy(operations, moment)), `seed ${seed}`).toBe(false);
      expect(isLinearizableByBruteForce(knownBy(operations, moment - 1)), `seed ${seed}\n${result.explanation}`).toBe(
        true,
      );
      explained++;
    }
    expect(explained).toBeGreaterThan(100);
  });

  const shapes: Readonly<Record<string, Shape>> = {
    "puts and gets": { count: 2_000, stretch: 1_000, unknownShare: 0.1, tellingShare: 0.5, names: ["put", "get"] },
    "mostly puts": {
      count: 2_000,
      stretch: 1_000,
      unknownShare: 0.1,
      tellingShare: 0,
      names: ["put", "put", "put", "get"],
    },
    "every operation": { count: 2_000, stretch: 1_000, unknownShare: 0.1, tellingShare: 0.5, names: ALL_NAMES },
    "half of the writes unknown": {
      count: 2_000,
      stretch: 1_000,
      unknownShare: 0.5,
      tellingShare: 0.5,
      names: ALL_NAMES,
    },
    "refusals that rarely show a value": {
      count: 2_000,
      stretch: 1_000,
      unknownShare: 0.3,
      tellingShare: 0.1,
      names: ["create", "cas", "get", "delete"],
    },
  };
  test.each(Object.entries(shapes))("2000 operations on one key get a verdict: %s", (_name, shape) => {
    const found = { linearizable: 0, violation: 0, undecided: 0 };
    for (let seed = 1; seed <= 3; seed++) {
      const random = seededRandom(seed);
      const operations = randomExecution(random, shape);
      expect(verdictOf(checkHistory(operations)), `seed ${seed}`).toBe("linearizable");
      found[verdictOf(checkHistory(mutate(random, operations))) as keyof typeof found]++;
      const stale = lateStaleRead(operations);
      expect(verdictOf(checkHistory(stale)), `seed ${seed}, with a stale read`).toBe("violation");
    }
    expect(found.undecided).toBe(0);
  });
});
