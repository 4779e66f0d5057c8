// The runs by themselves. missing-tx.slow.test.ts has them in real transactions and live queries.
import { AsyncLocalStorage } from "node:async_hooks";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { currentRuns, FunctionRun, outside } from "../../../../shared/client/context/function-run.ts";

afterEach(() => void vi.restoreAllMocks());

function begin(connection: object = {}): FunctionRun {
  const run = new FunctionRun(connection, "transaction");
  onTestFinished(() => run.end());
  return run;
}

/** The positions in `runs` of those around this call. Runs have no public state to compare. */
function around(runs: readonly FunctionRun[]): number[] | undefined {
  return currentRuns()?.map((run) => runs.indexOf(run));
}

test("a run is active on its own connection until it ends", () => {
  const connection = {};
  const run = begin(connection);
  const answers = (): boolean[] => [run.isActiveOn(connection), run.isActiveOn(), run.isActiveOn({})];
  expect(answers()).toEqual([true, true, false]);
  run.end();
  expect(answers()).toEqual([false, false, false]);
});

test("the innermost run comes first, and one that is entered again keeps its place", () => {
  const runs = [begin(), begin()] as const;
  const [outer, inner] = runs;
  outer.enter(() =>
    inner.enter(() => {
      expect(around(runs)).toEqual([1, 0]);
      expect(outer.enter(() => around(runs))).toEqual([1, 0]);
      expect(outside(() => around(runs))).toBeUndefined();
    }),
  );
});

test("a chain of runs, each begun by the last, does not collect those that have ended", () => {
  const runs = [begin(), begin()] as const;
  const [first, second] = runs;
  first.enter(() => {
    first.end();
    expect(second.enter(() => around(runs))).toEqual([1]);
  });
});

test("a run fails with its first error, and keeps none after its end", () => {
  const run = begin();
  run.fail(new Error("first"));
  run.fail(new Error("second"));
  expect(() => run.throwIfFailed()).toThrow("first");
  run.end();
  run.fail(new Error("late"));
  expect(() => run.throwIfFailed()).not.toThrow();
});

test("a run that ends twice leaves another one tracked", () => {
  const [ending, other] = [begin(), begin()];
  other.enter(() => {
    ending.end();
    ending.end();
    expect(around([other])).toEqual([0]);
  });
});

test("after the last run, nothing uses the AsyncLocalStorage, not even a late call of that run", () => {
  const spies = (["disable", "run", "getStore"] as const).map((name) => vi.spyOn(AsyncLocalStorage.prototype, name));
  const run = begin();
  run.end();
  expect(run.enter(() => outside(() => "result"))).toBe("result");
  expect(spies.map(({ mock }) => mock.calls.length)).toEqual([1, 0, 0]);
});

test("copies of the library, also of other releases, find the runs under one name", () => {
  begin();
  expect(Reflect.get(globalThis, Symbol.for("holdfast.functionRuns"))).toMatchObject({ activeRuns: 1 });
});
