// Scripted scenarios for the rules that the client library keeps.
import { setImmediate as nextTurn } from "node:timers/promises";
import { attempt, type KvClient } from "../../../shared/client/client.ts";
import { headKey, messageKey } from "../../../shared/client/streams/format.ts";
import { KvError } from "../../../shared/errors.ts";
import { sleep } from "../workloads/application.ts";
import { libraryClient } from "../workloads/library-client.ts";
import { Process } from "../world/process.ts";
import { installVirtualTime } from "../world/virtual-time.ts";
import { B, C, FIRST, KEY, type ScriptedCluster, type Scripts, SECOND, writes } from "./script.ts";

const CLIENT = "client";
const STREAM = "chat";

/** Runs a connected client on the virtual clock. @returns the result of `use` */
export async function withClient(
  { world }: Pick<ScriptedCluster, "world">,
  use: (kv: KvClient) => Promise<unknown>,
): Promise<unknown> {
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

async function messagesOf(kv: KvClient): Promise<unknown[]> {
  const values = [];
  for await (const { value } of kv.stream(STREAM).read({ after: 0, wait: false })) values.push(value);
  return values;
}

function failure(error: unknown): string {
  if (error instanceof KvError) return "failed";
  throw error;
}

function outcomeOf(error: KvError): string {
  return error.outcome;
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

  // A get shares its turn with the put behind it. The leader is deposed before it learns the
  // result.
  "C3-deposed": {
    run(cluster) {
      cluster.startStandby();
      return withClient(cluster, async (kv) => {
        cluster.drop(writes({ from: FIRST, to: [B, C], value: "new" }));
        cluster.drop(({ from, to }) => from === SECOND && to === C);
        const earlier = [kv.put(KEY, "older"), kv.put(KEY, "old").catch(failure)];
        const read = kv.get(KEY).then((entry) => entry?.text(), failure);
        const written = kv.put(KEY, "new").catch(failure);
        await sleep(50);
        cluster.send({ op: "stepdown" });
        await Promise.all([...earlier, written]);
        return (await read) === "new" ? "overtaken" : "in order";
      });
    },
    withRule: "in order",
    withoutRule: "overtaken",
  },

  // Another client's write has long ended. The leader dies before it reads the next one.
  "C8-recent": {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      return withClient(cluster, async (kv) => {
        await using other = libraryClient(world, new Process("other", world.timers), 10_000);
        await other.increment("visits");
        await sleep(1_000);
        cluster.drop(({ from, to }) => from === CLIENT && to === FIRST);
        const counted = kv.increment("visits").then(({ value }) => value, outcomeOf);
        await sleep(50);
        world.crashCoordinator(FIRST);
        return await counted;
      });
    },
    withRule: 2,
    withoutRule: "unknown",
  },

  // A watch has begun at "now". Its leader dies before a change or a cursor has arrived.
  "W2-start": {
    run(cluster) {
      cluster.startStandby();
      return withClient(cluster, async (kv) => {
        cluster.drop(({ from, message }) => from === FIRST && ("changes" in message || "cursor" in message));
        using watch = kv.watch({ prefix: KEY, since: "now" });
        await sleep(50);
        await kv.put(KEY, "new");
        cluster.world.crashCoordinator(FIRST);
        await watch.ready;
        await kv.put(`${KEY}:later`, "later");
        for await (const { value } of watch) return value;
        return "ended";
      });
    },
    withRule: "new",
    withoutRule: "later",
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

  // The holder takes the lock again as soon as it has released it. The waiter's put is slow.
  U5: {
    run(cluster) {
      const { world } = cluster;
      return withClient(cluster, async (kv) => {
        await using near = libraryClient(world, new Process("near", world.timers), 10_000);
        const lock = await near.lock("lock");
        const waiting = kv.lock("lock", { waitMs: 3_000 }).then((own) => own.release().then(() => "acquired"), failure);
        await sleep(1_000);
        const resume = cluster.hold(
          ({ from, message }) => from === CLIENT && JSON.stringify(message).includes('"put"'),
        );
        await sleep(300);
        await lock.release();
        const again = attempt(near.lock("lock"));
        await sleep(100);
        resume();
        const { value } = await again;
        const result = await waiting;
        await value?.release();
        return result;
      });
    },
    withRule: "acquired",
    withoutRule: "failed",
  },

  // Another client adds all the time, and its round trips are much shorter.
  S2: {
    run(cluster) {
      const { world } = cluster;
      return withClient(cluster, async (kv) => {
        await using near = libraryClient(world, new Process("near", world.timers), 10_000);
        await near.stream(STREAM).add("near");
        cluster.delay(40, ({ to }) => to === CLIENT);
        const far = { result: "starved" };
        const added = kv
          .stream(STREAM)
          .add("far")
          .then(() => (far.result = "added"));
        const endMs = world.timers.now + 1_500;
        while (far.result !== "added" && world.timers.now < endMs) await near.stream(STREAM).add("near");
        const { result } = far;
        await added;
        return result;
      });
    },
    withRule: "added",
    withoutRule: "starved",
  },

  // The commit succeeds, and its response arrives after the timeout.
  S3: {
    run(cluster) {
      return withClient(cluster, async (kv) => {
        await kv.stream(STREAM).add("first");
        const release = cluster.hold(({ to }) => to === CLIENT);
        const added = kv.stream(STREAM).add("second", { timeoutMs: 600 });
        await sleep(1_000);
        release();
        await added;
        return await messagesOf(kv);
      });
    },
    withRule: ["first", "second"],
    withoutRule: ["first", "second", "second"],
  },

  // The same, but meanwhile another client deletes the stream, and it grows again.
  "S3-deleted": {
    run(cluster) {
      const { world } = cluster;
      return withClient(cluster, async (kv) => {
        await using other = libraryClient(world, new Process("other", world.timers), 10_000);
        await other.get(KEY);
        await kv.stream(STREAM).add("first");
        const release = cluster.hold(({ to }) => to === CLIENT);
        const order = kv.atomic().increment("orders").add(kv.stream(STREAM), "second");
        const outcome = order.commit({ timeoutMs: 600 }).then(() => "ok", outcomeOf);
        await sleep(200);
        await other.stream(STREAM).delete();
        for (const id of [1, 2]) await other.stream(STREAM).add(`new ${id}`);
        await sleep(600);
        release();
        return [await outcome, (await other.get("orders"))?.text()];
      });
    },
    withRule: ["unknown", "1"],
    withoutRule: ["ok", "2"],
  },

  // A message is added after a deletion has listed the chunks, and before it commits.
  S7: {
    run(cluster) {
      const { world } = cluster;
      return withClient(cluster, async (kv) => {
        await using other = libraryClient(world, new Process("other", world.timers), 10_000);
        await other.stream(STREAM).add("first");
        const release = cluster.hold(({ from, message }) => from === CLIENT && message["op"] === "atomic");
        const deleted = kv.stream(STREAM).delete();
        await sleep(200);
        await other.stream(STREAM).add("second");
        release();
        await deleted;
        return (await kv.scanPage({ prefix: `${STREAM}~` })).keys;
      });
    },
    withRule: [],
    withoutRule: [messageKey(STREAM, 2)],
  },

  // The journal reaches the nodes after the timeout, and the leader dies before it can withdraw it.
  // Meanwhile the client reads the old head from the nodes.
  "S3-fence": {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      return withClient(cluster, async (kv) => {
        await kv.stream(STREAM).add("first");
        for (let read = 0; read < 3; read++) await sleep(200).then(() => kv.get(KEY)); // connects to the nodes
        // Replaces the slot's journal. While that names the head, only the leader serves it (Q3).
        await kv.atomic().put(`${STREAM}~other`, "").commit();
        await sleep(200);
        const [isWrite, sentAtMs] = [writes({ from: FIRST }), world.timers.now];
        const release = cluster.hold((passing) => isWrite(passing) && world.timers.now < sentAtMs + 100);
        cluster.drop(isWrite);
        const added = kv.stream(STREAM).add("second", { timeoutMs: 300 });
        const outcome = await added.then(
          () => "ok",
          (error: KvError) => error.outcome,
        );
        release();
        await sleep(20);
        world.crashCoordinator(FIRST);
        return [outcome, await messagesOf(kv)];
      });
    },
    withRule: ["unknown", ["first", "second"]],
    withoutRule: ["failed", ["first", "second"]],
  },

  // While a reader is busy with message 2, the stream is deleted, and grows to 4 again.
  S5: {
    run(cluster) {
      return withClient(cluster, async (kv) => {
        const stream = kv.stream(STREAM);
        for (const id of [1, 2]) await stream.add(`old ${id}`);
        using reader = stream.read({ after: 0 });
        const messages = reader[Symbol.asyncIterator]();
        const next = (): Promise<unknown> =>
          messages.next().then(
            ({ value }) => value?.value,
            (error: KvError) => error.code,
          );
        const before = [await next(), await next()];
        for (const key of [headKey(STREAM), messageKey(STREAM, 1), messageKey(STREAM, 2)]) await kv.delete(key);
        for (const id of [1, 2, 3, 4]) await stream.add(`new ${id}`);
        return [...before, await next()];
      });
    },
    withRule: ["old 1", "old 2", "CURSOR_EXPIRED"],
    withoutRule: ["old 1", "old 2", "new 3"],
  },

  // The client's watch lags while the stream gets message 3, is deleted, and grows to 2 again. A
  // new reader waits there, and the watch then brings the deleted message.
  S6: {
    run(cluster) {
      return withClient(cluster, async (kv) => {
        const stream = kv.stream(STREAM);
        const waitingReader = async (): Promise<{ next: Promise<unknown> }> => {
          const messages = stream.read()[Symbol.asyncIterator]();
          const next = messages.next().then(({ value }) => value?.value, failure);
          await sleep(100);
          return { next };
        };
        for (const id of [1, 2]) await stream.add(`old ${id}`);
        await waitingReader(); // starts the watch
        const release = cluster.hold(({ to, message }) => to === CLIENT && "watches" in message);
        await stream.add("old 3");
        await sleep(20); // or the leader skips this state of the head
        await kv.deleteMany([headKey(STREAM), ...[1, 2, 3].map((id) => messageKey(STREAM, id))]);
        for (const id of [1, 2]) await stream.add(`new ${id}`);
        const { next } = await waitingReader();
        await stream.add("new 3");
        release();
        return await next;
      });
    },
    withRule: "new 3",
    withoutRule: "old 3",
  },
};
