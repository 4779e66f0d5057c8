// The callers of one client share connections, feeds, timers and queues. Whenever some of them leave
// or give up, the others must still be served. These tests run on the virtual clock.
import { expect, test } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { CLIENT, withClient } from "../../../simulation/scripts/client-library.ts";
import { ScriptedCluster } from "../../../simulation/scripts/script.ts";
import { sleep } from "../../../simulation/workloads/application.ts";
import { declared } from "../collections/users.ts";
import { numbers } from "../transactions/stores.ts";

const usersOf = (kv: KvClient) => declared({ indexes: { all: {} } }, kv);
const start = (): ScriptedCluster => new ScriptedCluster(1, new Set(), {});

interface Feature {
  readonly follow: (kv: KvClient, signal: AbortSignal) => AsyncIterable<unknown>;
  readonly write: (kv: KvClient, text: string) => Promise<unknown>;
}

async function* textsOf(kv: KvClient, signal: AbortSignal): AsyncGenerator {
  for await (const { entry } of kv.watch({ prefix: "key", signal })) yield entry?.text();
}

const FEATURES: Record<string, Feature> = {
  watch: { follow: textsOf, write: (kv, text) => kv.put("key", text) },
  watchQuery: {
    follow: (kv, signal) => kv.watchQuery(async (tx) => (await tx.get("key"))?.text(), { signal }),
    write: (kv, text) => kv.put("key", text),
  },
  "collection.watch": {
    follow: (kv, signal) => usersOf(kv).watch("all", {}, { signal }),
    write: (kv, text) => usersOf(kv).put({ id: "a", text }),
  },
  "stream.read": {
    follow: (kv, signal) => kv.stream("log").read({ after: 0, signal }),
    write: (kv, text) => kv.stream("log").add(text),
  },
};

test.each(Object.entries(FEATURES))("a loop of %s outlives its siblings, also in a reconnect", async (_, feature) => {
  const cluster = start();
  await withClient(cluster, async (kv) => {
    await usersOf(kv).prepare();
    const join = () => {
      const stop = new AbortController();
      const loop = { latest: "", leave: () => (stop.abort(), ended) };
      const ended: Promise<void> = (async () => {
        for await (const item of feature.follow(kv, stop.signal)) loop.latest = JSON.stringify([item]);
      })();
      return loop;
    };
    let older = join();
    for (const [round, leavesAfterMs] of [0, 0, 1, 1, 2, 3, 5, 8, 20, 50].entries()) {
      const newer = join();
      if (round > 0) await sleep(100);
      if (round > 1) for (const connection of cluster.world.network.connectionsOf(CLIENT)) connection.break();
      await sleep(leavesAfterMs);
      const [leaving, staying] = round % 2 === 0 ? [older, newer] : [newer, older];
      await leaving.leave();
      await feature.write(kv, `round ${round}`);
      for (let waits = 0; waits < 100 && !staying.latest.includes(`round ${round}`); waits++) await sleep(50);
      expect(staying.latest).toContain(`round ${round}`);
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
