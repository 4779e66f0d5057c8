// What a stream costs its readers and writers, with the real client library on the virtual clock.
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import { headKey, lockKey, messageKey } from "../../shared/model/stream.ts";
import { StreamSource } from "../../shared/client/streams/source.ts";
import { KvError } from "../../shared/errors.ts";
import { WATCH_SIBLINGS_BYTES_MAX } from "../../shared/limits.ts";
import { outcomeOf, withClient } from "./scripts/client-library.ts";
import { FIRST, ScriptedCluster } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import { libraryClient } from "./workloads/library-client.ts";
import { Process } from "./world/process.ts";

const STREAM = "chat";

function clientOf({ world }: ScriptedCluster, name: string): KvClient {
  return libraryClient(world, new Process(name, world.timers), 10_000);
}

/** @param write Runs when the reader waits for a message. @returns that, and whether it was read */
type Deliver = (write: () => Promise<unknown>) => Promise<[value: unknown, how: "read" | "no read"]>;

/** A reader that has received message 1. */
async function idleReader(kv: KvClient): Promise<Deliver> {
  const reads = vi.spyOn(StreamSource.prototype, "readPage");
  onTestFinished(() => reads.mockRestore());
  await kv.stream(STREAM).add("first");
  const messages = kv.stream(STREAM).read({ after: 0 })[Symbol.asyncIterator]();
  await messages.next();
  return async (write) => {
    reads.mockClear();
    const [{ value }] = await Promise.all([messages.next(), sleep(500).then(write)]);
    return [value?.value, reads.mock.calls.length > 0 ? "read" : "no read"];
  };
}

test("an idle reader needs no read, whoever writes, and after a failover", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.startStandby();
  await withClient(cluster, async (kv) => {
    await using other = clientOf(cluster, "other");
    const deliver = await idleReader(kv);
    for (const [value, writer] of [kv, other, other, kv].entries())
      expect(await deliver(() => writer.stream(STREAM).add(value))).toEqual([value, "no read"]);
    cluster.world.crashCoordinator(FIRST);
    expect((await deliver(() => other.stream(STREAM).add("during")))[0]).toBe("during");
    expect(await deliver(() => other.stream(STREAM).add("after"))).toEqual(["after", "no read"]);
  });
});

test("it reads a commit that is too large, or that is not whole, and then needs no read again", async () => {
  await withClient(new ScriptedCluster(1, new Set(), {}), async (kv) => {
    const [stream, deliver] = [kv.stream(STREAM), await idleReader(kv)];
    const large = "語".repeat(WATCH_SIBLINGS_BYTES_MAX / 3);
    expect(await deliver(() => stream.add(large))).toEqual([large, "read"]);
    const beside = kv.atomic().put("other", large.repeat(2)).put(`${STREAM}~msg:-`, "no chunk").add(stream, 3);
    expect(await deliver(() => beside.commit())).toEqual([3, "no read"]);
    // As after an import: the next add continues behind a chunk that is beyond the head.
    await kv.put(messageKey(STREAM, 4), JSON.stringify({ commit: "imported", values: [4] }));
    await sleep(1_000); // the leader forgets the head
    expect(await deliver(() => stream.add(5))).toEqual([4, "read"]);
    expect(await deliver(async () => {})).toEqual([5, "no read"]); // the same page
    expect(await deliver(() => stream.add(6))).toEqual([6, "no read"]);
    await kv.put(headKey(STREAM), "6");
    expect(await deliver(() => stream.add(7))).toEqual([7, "read"]);
  });
});

test("200 readers that begin together read as many pages as one", async () => {
  await withClient(new ScriptedCluster(1, new Set(), {}), async (kv) => {
    const stream = kv.stream(STREAM);
    const value = "x".repeat(250_000);
    for (let count = 0; count < 12; count++) await stream.add(value);
    const reads = vi.spyOn(StreamSource.prototype, "readPage");
    onTestFinished(() => reads.mockRestore());
    const readAll = async (): Promise<number> => {
      const reader = stream.read({ after: 0, wait: false });
      for await (const message of reader) expect(message.value).toHaveLength(value.length);
      return reader.lastId;
    };
    const pagesRead = async (readers: number): Promise<number> => {
      reads.mockClear();
      expect(new Set(await Promise.all(Array.from({ length: readers }, readAll)))).toEqual(new Set([12]));
      return new Set(reads.mock.results.map((result) => result.value)).size;
    };
    const alone = await pagesRead(1);
    expect(alone).toBeGreaterThan(2);
    expect(await pagesRead(200)).toBe(alone);
  });
});

/** @returns for each writer, how long its adds have taken */
async function busyWriters(count: number): Promise<number[][]> {
  const cluster = new ScriptedCluster(1, new Set(), { readCache: true });
  const { timers, network, disks } = cluster.world;
  // A commit takes about 3 ms, as on a local network.
  network.faults.delayMsMax = 0.4;
  disks.syncMsMax = 3;
  const write = async (index: number): Promise<number[]> => {
    await using kv = clientOf(cluster, `writer ${index}`);
    const tookMs: number[] = [];
    for (const endMs = timers.now + 600; timers.now < endMs;) {
      const startMs = timers.now;
      await kv.stream(STREAM).add(index);
      tookMs.push(timers.now - startMs);
    }
    return tookMs;
  };
  const writers = (): Promise<number[][]> => Promise.all(Array.from({ length: count }, (_, index) => write(index)));
  return (await withClient(cluster, writers)) as number[][];
}

test("four busy writers share commits, and each gets its share", async () => {
  const [alone, four] = [(await busyWriters(1)).flat(), await busyWriters(4)];
  const adds = four.flat();
  expect(adds.length).toBeGreaterThan(1.5 * alone.length);
  expect(Math.max(...adds)).toBeLessThan(4 * Math.max(...alone));
  for (const own of four) expect(own.length).toBeGreaterThan(adds.length / 5);
});

/** Whether a distant client's commit to `count` streams ends while each has a busy writer. */
function endsBesideBusyWriters(count: number, delayMs: number): Promise<unknown> {
  const cluster = new ScriptedCluster(1, new Set(), { readCache: true });
  const { timers } = cluster.world;
  return withClient(cluster, async () => {
    await using far = clientOf(cluster, "far");
    await using near = clientOf(cluster, "near");
    const names = Array.from({ length: count }, (_, index) => `${STREAM} ${index}`);
    await far.get("connected");
    cluster.delay(delayMs, ({ to }) => to === "far");
    const commit = names.reduce((atomic, name) => atomic.add(far.stream(name), "far"), far.atomic());
    const endMs = timers.now + 60 * delayMs;
    let hasEnded = false;
    const isBusy = (): boolean => !hasEnded && timers.now < endMs;
    const writers = names.map(async (name) => {
      while (isBusy()) await Promise.all([near.stream(name).add("near"), sleep(delayMs / 2)]);
    });
    await commit.commit();
    const isInTime = isBusy();
    hasEnded = true;
    await Promise.all(writers);
    return isInTime;
  });
}

test.each([
  { what: "to many streams", count: 8, delayMs: 50 },
  { what: "of a very distant client", count: 2, delayMs: 700 },
])("busy writers do not starve a commit $what", async ({ count, delayMs }) => {
  expect(await endsBesideBusyWriters(count, delayMs)).toBe(true);
});

test("commits to overlapping streams do not deadlock", async () => {
  const cluster = new ScriptedCluster(1, new Set(), { readCache: true });
  const { timers, network, disks } = cluster.world;
  network.faults.delayMsMax = 0.4;
  disks.syncMsMax = 3;
  const write = async (names: string): Promise<number> => {
    await using kv = clientOf(cluster, `writer ${names}`);
    let longestMs = 0;
    for (let round = 0; round < 10; round++) {
      const startMs = timers.now;
      await Array.from(names)
        .reduce((atomic, name) => atomic.add(kv.stream(name), round), kv.atomic())
        .commit();
      longestMs = Math.max(longestMs, timers.now - startMs);
    }
    return longestMs;
  };
  const longest = await withClient(cluster, () => Promise.all(["ab", "ba", "bc", "ca", "cba", "c"].map(write)));
  expect(Math.max(...(longest as number[]))).toBeLessThan(200);
});

test("an add whose response is lost is looked up again if a quorum is briefly missing", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const added = await withClient(cluster, async (kv) => {
    await kv.stream(STREAM).add("first");
    const release = cluster.hold(({ to }) => to === "client");
    const read = vi.spyOn(kv, "get");
    void sleep(700).then(release);
    read.mockImplementationOnce(async () => {
      throw new KvError("NO_QUORUM", "only 0 of 2 required replicas answer");
    });
    return { ...(await kv.stream(STREAM).add("second", { timeoutMs: 600 })), reads: read.mock.calls.length };
  });
  expect(added).toEqual({ id: 2, reads: 2 });
});

test.each([
  ["a commit with another key succeeds", true, "ok"],
  ["an add is unknown", false, "unknown"],
])("if its messages have expired by the failover, %s, without a wait", async (_what, hasKey, expected) => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const { timers } = cluster.world;
  cluster.startStandby();
  await withClient(cluster, async (kv) => {
    await using other = clientOf(cluster, "other");
    const stream = kv.stream(STREAM, { ttlMs: 50 });
    await other.get("connected");
    cluster.drop(({ from, to }) => from === FIRST && to === "client");
    const adding = hasKey ? kv.atomic().put("order", "1").add(stream, 1).commit() : stream.add(1);
    const outcome = adding.then(() => "ok", outcomeOf);
    await sleep(100);
    await other.stream(STREAM, { ttlMs: 50 }).add(2);
    await sleep(100);
    cluster.world.crashCoordinator(FIRST);
    const crashedAtMs = timers.now;
    expect(await outcome).toBe(expected);
    expect(timers.now - crashedAtMs).toBeLessThan(5_000);
  });
});

test.each([
  ["has no messages yet", 0],
  ["has only expired ones", 1],
])("an add that never reached the leader is sent again to a stream that %s", async (_what, expired) => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const added = await withClient(cluster, async (kv) => {
    if (expired > 0) await kv.stream(STREAM, { ttlMs: 1 }).add("expired");
    await sleep(10);
    const restore = cluster.drop(({ from, message }) => from === "client" && JSON.stringify(message).includes("lost"));
    void sleep(600).then(restore);
    return await kv.stream(STREAM).add("lost", { timeoutMs: 600 });
  });
  expect(added).toEqual({ id: expired + 1 });
});

describe("a deletion", () => {
  interface Clients {
    readonly near: KvClient;
    readonly far: KvClient;
    readonly cluster: ScriptedCluster;
  }

  /** Runs while `near` keeps writing, and responses take `delayMs` to clients named "far…". */
  async function beside(
    write: (near: KvClient) => Promise<unknown>,
    delayMs: number,
    use: (clients: Clients) => Promise<void>,
  ): Promise<void> {
    const cluster = new ScriptedCluster(1, new Set(), {});
    const { timers } = cluster.world;
    await withClient(cluster, async (near) => {
      await using far = clientOf(cluster, "far");
      await far.stream(STREAM).add("first");
      cluster.delay(delayMs, ({ to }) => to.startsWith("far"));
      const writer = { endMs: timers.now + 100 * delayMs };
      const writing = (async () => {
        while (timers.now < writer.endMs) await Promise.all([write(near), sleep(delayMs / 2)]);
      })();
      await use({ near, far, cluster });
      expect(timers.now).toBeLessThan(writer.endMs);
      writer.endMs = 0;
      await writing;
    });
  }

  const add = (kv: KvClient): Promise<unknown> => kv.stream(STREAM).add("near");
  const ignoreLock = (kv: KvClient): Promise<unknown> => kv.increment(headKey(STREAM));
  const holdLock = (kv: KvClient): Promise<unknown> => kv.put(lockKey(STREAM), "a".repeat(16), { ttlMs: 1_000 });
  const errorOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

  test("ends on a slow link beside a busy writer and another deletion", () =>
    beside(add, 700, async ({ near, far, cluster }) => {
      await using rival = clientOf(cluster, "far rival");
      await Promise.all([far, rival].map((kv) => kv.stream(STREAM).delete()));
      expect(await near.get(lockKey(STREAM))).toBeNull();
    }));

  test("gives up, and unlocks the stream, if no lock keeps the head from changing", () =>
    beside(ignoreLock, 100, async ({ near, far }) => {
      expect(await errorOf(far.stream(STREAM).delete())).toMatchObject({ code: "OVERLOADED", outcome: "failed" });
      await far.close();
      expect(await near.get(lockKey(STREAM))).toBeNull();
    }));

  test.each(["signal", "close"])("that waits for the lock ends by %s, and leaves that lock", (how) =>
    beside(
      (kv) => Promise.all([holdLock(kv), ignoreLock(kv)]),
      100,
      async ({ near, far }) => {
        const controller = new AbortController();
        const error = errorOf(far.stream(STREAM).delete({ signal: controller.signal }));
        await sleep(1_000);
        if (how === "signal") controller.abort();
        else await far.close();
        expect(await error).toMatchObject(how === "close" ? { code: "SHUTTING_DOWN" } : { details: { aborted: true } });
        expect(await near.get(lockKey(STREAM))).not.toBeNull();
      },
    ),
  );

  test.each(["before", "after"])("that is aborted %s it is queued behind an add ends at once", async (when) => {
    await withClient(new ScriptedCluster(1, new Set(), {}), async (kv) => {
      const controller = new AbortController();
      await holdLock(kv);
      const added = add(kv);
      if (when === "before") controller.abort();
      const error = errorOf(kv.stream(STREAM).delete({ signal: controller.signal }));
      controller.abort();
      expect(await Promise.race([error, added])).toMatchObject({ code: "CANCELLED" });
      expect([await added, await add(kv)]).toEqual([{ id: 1 }, { id: 2 }]);
    });
  });

  test.each([
    [100, undefined],
    [200, expect.objectContaining({ code: "PARTIAL", details: { deleted: 126, last: "SHUTTING_DOWN" } })],
  ])("of %d chunks makes one more commit after close", async (length, expected) => {
    await withClient(new ScriptedCluster(1, new Set(), {}), async (kv) => {
      await kv.putMany(Array.from({ length }, (_, index) => [messageKey(STREAM, 1 + index), ""]));
      const [error] = await Promise.all([errorOf(kv.stream(STREAM).delete()), kv.close()]);
      expect(error).toEqual(expected);
    });
  });
});
