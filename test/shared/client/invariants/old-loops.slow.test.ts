// A loop lives longer than any timeout, and receives more than any budget. Neither may end it.
import { describe, test } from "vitest";
import { LIVE_BYTES_MAX, STREAM_MESSAGE_BYTES_MAX } from "../../../../shared/limits.ts";
import { CLIENT, withClient } from "../../../simulation/scripts/client-library.ts";
import { ScriptedCluster } from "../../../simulation/scripts/script.ts";
import { sleep } from "../../../simulation/workloads/application.ts";
import { LOOPS, startLoop, usersOf } from "./loops.ts";

/** Twice the timeout of `withClient`. */
const LONG_MS = 20_000;
const PADDING = "x".repeat(STREAM_MESSAGE_BYTES_MAX - 1_000);

const start = (): ScriptedCluster => new ScriptedCluster(1, new Set(), { members: 1, slots: 1 });

describe.each(Object.entries(LOOPS))("a loop of %s", (_, feature) => {
  test.each([
    ["its client is cut off", ({ from, to }: { from: string; to: string }) => from === CLIENT || to === CLIENT],
    ["the leader loses its node", ({ from, to }: { from: string; to: string }) => from !== CLIENT && to !== CLIENT],
  ])("outlasts two long outages in which %s", async (_cause, isLost) => {
    const cluster = start();
    const { network } = cluster.world;
    await withClient(
      cluster,
      async (kv) => {
        await usersOf(kv).prepare();
        const loop = startLoop(kv, feature);
        for (const round of [1, 2]) {
          await sleep(LONG_MS);
          const end = cluster.drop(isLost);
          for (const connection of network.connectionsOf(CLIENT)) connection.break();
          await sleep(LONG_MS);
          end();
          await sleep(LONG_MS);
          await feature.write(kv, `round ${round}`);
          await loop.expectToSee(`round ${round}`);
        }
        await loop.leave();
      },
      10 * LONG_MS,
    );
  });

  test("receives more bytes in all than it may hold at once", async () => {
    await withClient(
      start(),
      async (kv) => {
        await usersOf(kv).prepare();
        const loop = startLoop(kv, feature);
        for (let round = 0; round < LIVE_BYTES_MAX / PADDING.length + 10; round++) {
          await feature.write(kv, `round ${round} ${PADDING}`);
          await loop.expectToSee(`round ${round} `);
        }
        await loop.leave();
      },
      600_000,
    );
  });
});
