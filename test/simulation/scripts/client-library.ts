// Scripted scenarios for the rules that the client library keeps.
import { setImmediate as nextTurn } from "node:timers/promises";
import type { KvClient } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { sleep } from "../workloads/application.ts";
import { libraryClient } from "../workloads/library-client.ts";
import { Process } from "../world/process.ts";
import { installVirtualTime } from "../world/virtual-time.ts";
import { FIRST, KEY, type ScriptedCluster, type Scripts } from "./script.ts";

const CLIENT = "client";

/** Runs a connected client on the virtual clock. @returns the result of `use` */
async function withClient({ world }: ScriptedCluster, use: (kv: KvClient) => Promise<unknown>): Promise<unknown> {
  const restore = installVirtualTime(world.timers, world.stream("Math.random"));
  const connectAndUse = async (): Promise<unknown> => {
    await using kv = libraryClient(world, new Process(CLIENT, world.timers), 10_000);
    await kv.put(KEY, "old");
    return await use(kv);
  };
  try {
    let isOver = false;
    const result = connectAndUse().finally(() => (isOver = true));
    await Promise.all([result, world.runAsyncUntil(() => isOver)]);
    return await result;
  } finally {
    await nextTurn();
    restore();
  }
}

function failure(error: unknown): string {
  if (error instanceof KvError) return "failed";
  throw error;
}

export const CLIENT_LIBRARY_SCRIPTS: Scripts = {
  // The leader executes a get and the put behind it, and dies before its responses arrive.
  "C3-retry": {
    run(cluster) {
      cluster.startStandby();
      return withClient(cluster, async (kv) => {
        cluster.drop(({ from, to }) => from === FIRST && to === CLIENT);
        const read = kv.get(KEY).then((entry) => entry?.text(), failure);
        const written = kv.put(KEY, "new").catch(failure);
        await sleep(50);
        cluster.world.crashCoordinator(FIRST);
        await written;
        return await read;
      });
    },
    withRule: "failed",
    withoutRule: "new",
  },

  // The response that grants the lock arrives after the lease has expired.
  "U4-late": {
    run(cluster) {
      return withClient(cluster, async (kv) => {
        cluster.delay(1_200, ({ to }) => to === CLIENT);
        return await kv.lock("lock", { ttlMs: 1_000 }).then(() => "acquired", failure);
      });
    },
    withRule: "failed",
    withoutRule: "acquired",
  },
};
