// Runs random programs of concurrent clients at two ports of one cluster, and checks that every
// command, MULTI and script is atomic. One port would hide much, because its client orders the calls.
//
// Each program has a seed of its own. SEED is the first one, and PROGRAMS says how many run. A seed
// does not repeat the timing, so programs do not shrink: a failure prints its history.
import fc from "fast-check";
import { expect, test } from "vitest";
import { keysIn } from "../../../coordinator/redis/commands/data-command.ts";
import { DATA_COMMANDS } from "../../../coordinator/redis/commands/table.ts";
import { LONG, sizedBy } from "../../support/long.ts";
import { SEED } from "../../support/seed.ts";
import { CONCURRENT_COMMANDS, concurrentPrograms, runConcurrently } from "./programs/concurrent.ts";
import { checkSerialOrder } from "./programs/serial-order.ts";
import { startTwoPorts } from "./servers.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 500 : 60));

test("each command on several keys is drawn, unless it blocks", () => {
  const names = Object.entries(DATA_COMMANDS)
    .filter(([, { keys, blocksOn }]) => blocksOn === undefined && keysIn(["2", "a", "b", "c"], keys).length > 1)
    .map(([name]) => name);
  expect(CONCURRENT_COMMANDS).toEqual(expect.arrayContaining(names));
});

test("one serial order explains the replies of concurrent clients at two ports", sizedBy("PROGRAMS"), async () => {
  await using servers = await startTwoPorts();
  for (let seed = SEED; seed < SEED + PROGRAMS; seed++)
    for (const program of fc.sample(concurrentPrograms, { seed, numRuns: 1, unbiased: true }))
      expect(checkSerialOrder(await runConcurrently(program, servers.ports)), `SEED=${seed}`).toBeUndefined();
});
