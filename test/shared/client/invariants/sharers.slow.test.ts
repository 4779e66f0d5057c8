// The callers of one client share connections, feeds, timers and queues. Whenever some of them leave
// or give up, the others must still be served. These tests run on the virtual clock.
import { expect, test } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { CLIENT, withClient } from "../../../simulation/scripts/client-library.ts";
import { ScriptedCluster } from "../../../simulation/scripts/script.ts";
import { sleep } from "../../../simulation/workloads/application.ts";
import { numbers } from "../transactions/stores.ts";
import { LOOPS, startLoop, usersOf } from "./loops.ts";

const start = (): ScriptedCluster => new ScriptedCluster(1, new Set(), {});

test.each(Object.entries(LOOPS))("a loop of %s outlives its siblings, also in a reconnect", async (_, feature) => {
  const cluster = start();
  await withClient(cluster, async (kv) => {
    await usersOf(kv).prepare();
    let older = startLoop(kv, feature);
    for (const [round, leavesAfterMs] of [0, 0, 1, 1, 2, 3, 5, 8, 20, 50].entries()) {
      const newer = startLoop(kv, feature);
      if (round > 0) await sleep(100);
      if (round > 1) for (const connection of cluster.world.network.connectionsOf(CLIENT)) connection.break();
      await sleep(leavesAfterMs);
      const [leaving, staying] = round % 2 === 0 ? [older, newer] : [newer, older];
      await leaving.leave();
      await feature.write(kv, `round ${round}`);
      await staying.expectToSee(`round ${round}`);
      older = staying;
    }
    await older.leave();
  });
});

interface Limits {
  readonly signal?: AbortSignal;
  readonly timeoutMs: number;
}

/** More than the callers that any of these queues admits at once. */
const CROWD = 24;

const QUEUES: Record<string, (kv: KvClient, limits: Limits) => Promise<unknown>> = {
  async lock(kv, { signal, timeoutMs }) {
    await (await kv.lock("job", { waitMs: timeoutMs, ...(signal && { signal }) })).release();
  },
  "one key": (kv, limits) => Promise.all([kv.get("key", limits), kv.put("key", "1", limits)]),
  transaction: (kv, limits) => kv.transaction(async (tx) => tx.putJson("key", (await tx.get("key")) !== null), limits),
  "one record": (kv, limits) => usersOf(kv).update("a", { text: "new" }, limits),
  "stream.add": (kv, limits) => kv.stream("log").add(1, limits),
};

test.each(Object.entries(QUEUES))("callers that give up in the queue of %s delay no other", async (_, call) => {
  const cluster = start();
  await withClient(cluster, async (kv) => {
    await usersOf(kv).prepare();
    await usersOf(kv).insert({ id: "a" });
    for (const patientOnes of [[], [0, 1, 2, 3], [1, CROWD / 2, CROWD - 1]])
      for (const givesUpBy of ["signal", "timeout"]) {
        const deliver = cluster.hold(({ to }) => to === CLIENT);
        const stop = new AbortController();
        const impatient = givesUpBy === "signal" ? { signal: stop.signal, timeoutMs: 5_000 } : { timeoutMs: 20 };
        const ends = Promise.allSettled(
          numbers(CROWD).map((at) => call(kv, patientOnes.includes(at) ? { timeoutMs: 30_000 } : impatient)),
        );
        await sleep(20);
        stop.abort();
        await sleep(30);
        deliver();
        expect((await ends).filter((_end, at) => patientOnes.includes(at))).toMatchObject(
          patientOnes.map(() => ({ status: "fulfilled" })),
        );
        await Promise.all(numbers(6).map(() => call(kv, { timeoutMs: 30_000 })));
      }
  });
});

// `close` waits for as long as the most patient call may take.
test.each(["before", "after"])("a hasty call %s a slow transaction does not make close give up", async (order) => {
  await withClient(start(), async (kv) => {
    await usersOf(kv).prepare();
    const slow = () =>
      kv.transaction(
        async (tx) => {
          await sleep(3_000);
          tx.put("key", "1");
        },
        { timeoutMs: 5_000 },
      );
    const hasty = () =>
      Promise.all([kv.transaction(() => sleep(10), { timeoutMs: 200 }), usersOf(kv).insert({}, { timeoutMs: 200 })]);
    const calls = (order === "before" ? [hasty, slow] : [slow, hasty]).map((call) => call());
    const ends = await Promise.allSettled([...calls, kv.close()]);
    expect(ends).toMatchObject(ends.map(() => ({ status: "fulfilled" })));
  });
});
