// A generator of hostile hosts: they block the event loop, fill the thread pool, start children, and
// open and close stores, beside puts, transactions, a stream and a queue. No operation may fail.
import fs from "node:fs";
import path from "node:path";
import fc from "fast-check";
import { expect, test } from "vitest";
import { LONG } from "../../support/long.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";

useOwnFolders();

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 4 : 2));
/** The hosts mostly sleep. */
const AT_ONCE = 20;
const TIMEOUT_MS = 600_000 * Math.ceil(PROGRAMS / AT_ONCE);

type Act = readonly [name: string, ms?: number];
interface Session {
  readonly whileOpening: readonly Act[];
  /** The acts of one row run concurrently. */
  readonly whileWorking: readonly (readonly Act[])[];
  readonly whileClosing: readonly Act[];
}

const timed = (name: string, min: number, max: number): fc.Arbitrary<Act> =>
  fc.integer({ min, max }).map((ms) => [name, ms]);
const STALL_MS_MAX = LONG ? 15_000 : 3_000;
const once = fc.oneof(
  timed("block", 1, STALL_MS_MAX),
  timed("fillThreads", 1, STALL_MS_MAX),
  fc.constantFrom<Act>(["startChild"], ["openOther"]),
);
/** Two of them at once, or longer steps, would not leave an operation its 60 seconds. */
const repeated = fc.oneof(timed("longIterations", 1, LONG ? 1_500 : 200), timed("slowThreads", 1, LONG ? 1_500 : 200));
const few = fc.array(once, { maxLength: 2 });
const row = fc.oneof(few, fc.tuple(repeated, fc.constantFrom<Act>(["startChild"], ["openOther"])));
const session = fc.record({
  whileOpening: row,
  whileWorking: fc.array(row, { minLength: 1, maxLength: 3 }),
  whileClosing: few,
});

const working = (...rows: Act[][]): Session[] => [{ whileOpening: [], whileWorking: rows, whileClosing: [] }];
/** Each outlasts a timeout that a server has. They run concurrently, so each has one long stall. */
const EXAMPLES: Session[][] = [
  working([["slowThreads", 1]], [["longIterations", 1_100]]),
  working([["slowThreads", 1]], [["fillThreads", 13_000]]),
  working([["slowThreads", 1]], [["block", 15_000]]),
  [{ whileOpening: [["fillThreads", 12_000]], whileWorking: [], whileClosing: [] }],
  [{ whileOpening: [], whileWorking: [], whileClosing: [["fillThreads", 12_000]] }],
];

async function expectNoFailure(program: readonly Session[], index: number): Promise<void> {
  const own = path.join(folder, String(index));
  fs.mkdirSync(own);
  const text = JSON.stringify(program);
  const host = startProgram("hostile-host.mjs", [text], own, ["env", "UV_THREADPOOL_SIZE=4"], import.meta.dirname);
  const { code, stderr } = await host.ended;
  expect.soft({ code, stderr }, text).toEqual({ code: 0, stderr: "" });
}

test("no store fails, and every operation succeeds", { timeout: TIMEOUT_MS }, async () => {
  const drawn = fc.sample(fc.array(session, { minLength: 1, maxLength: 2 }), { numRuns: PROGRAMS });
  const waiting = [...EXAMPLES, ...drawn].entries();
  const runners = Array.from({ length: AT_ONCE }, async () => {
    for (const [index, program] of waiting) await expectNoFailure(program, index);
  });
  await Promise.all(runners);
});
