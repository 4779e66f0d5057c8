// The client library against real processes: pipelining, order, conditions, direct reads, and
// writes while a coordinator dies (C8). All tests share one cluster, and each uses keys of its own.
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { connect, type KvClient, KvError } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { LONG } from "../support/long.ts";

let cluster: ClusterProcess;
const clients: KvClient[] = [];

beforeAll(async () => {
  cluster = await ClusterProcess.start();
});
afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close()));
});
afterAll(() => closeEverything());

/** Patient, because the last of many operations at once waits for the others, and machines are busy. */
async function client(address = cluster.address): Promise<KvClient> {
  const kv = await connect(address, PATIENT);
  clients.push(kv);
  return kv;
}

const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index);
const texts = async (kv: KvClient, keys: readonly string[], options = {}): Promise<(string | undefined)[]> =>
  await Promise.all(keys.map(async (key) => (await kv.get(key, options))?.text()));

describe("operations issued at the same time", () => {
  test("3000 writes, then 3000 reads, are pipelined and each gets its own answer", async () => {
    const kv = await client();
    const keys = numbers(3_000).map((number) => `pipelined:${number}`);
    const written = await Promise.all(keys.map((key) => kv.put(key, `value of ${key}`)));
    expect(new Set(written.map(({ version }) => version)).size).toBe(keys.length);
    expect(await texts(kv, keys)).toEqual(keys.map((key) => `value of ${key}`));
  });

  test("64 values of 64 KiB are written, and then read", async () => {
    const kv = await client();
    const keys = numbers(64).map((number) => `large:${number}`);
    const values = keys.map((key) => key.padEnd(64 * 1024, "."));
    await Promise.all(keys.map((key, index) => kv.put(key, values[index] ?? "")));
    expect(await texts(kv, keys)).toEqual(values);
  });

  test("C3: one client's operations on a key run in order, even if the client does not await them", async () => {
    const kv = await client();
    const seen: number[] = [];
    const versions: number[] = [];
    const pending = numbers(100).flatMap((number) => [
      kv.put("ordered", String(number)).then(({ version }) => void versions.push(Number(version.split(".")[1]))),
      kv.get("ordered").then((entry) => void (seen[number] = Number(entry?.text()))),
    ]);
    await Promise.all(pending);
    expect(seen).toEqual(numbers(100));
    expect(versions).toEqual([...versions].sort((a, b) => a - b));
  });
});

describe("conditions (C7)", () => {
  test("ifAbsent stores a value once, and then fails with the version of that value", async () => {
    const kv = await client();
    const { version } = await kv.put("once", "first", { ifAbsent: true });
    const again = kv.put("once", "second", { ifAbsent: true });
    await expect(again).rejects.toMatchObject({ code: "CONDITION_FAILED", outcome: "failed", details: { version } });
    expect((await kv.get("once"))?.text()).toBe("first");
  });

  test("ifVersion overwrites or deletes only that version", async () => {
    const kv = await client();
    const { version: old } = await kv.put("versioned", "a");
    const { version } = await kv.put("versioned", "b", { ifVersion: old });
    await expect(kv.put("versioned", "c", { ifVersion: old })).rejects.toMatchObject({ code: "CONDITION_FAILED" });
    await expect(kv.delete("versioned", { ifVersion: old })).rejects.toMatchObject({ code: "CONDITION_FAILED" });
    expect(await kv.get("versioned")).toMatchObject({ version });
    expect(await kv.delete("versioned", { ifVersion: version })).toMatchObject({ found: true });
    expect(await kv.get("versioned")).toBeNull();
    expect(await kv.delete("versioned")).toEqual({ found: false });
  });

  test("if many clients replace the same version, exactly one succeeds", async () => {
    const rivals = await Promise.all(numbers(4).map(() => client()));
    const { version } = await (rivals[0] as KvClient).put("contended", "start");
    const attempts = rivals.flatMap((kv, rival) =>
      numbers(10).map((number) => kv.put("contended", `${rival}:${number}`, { ifVersion: version })),
    );
    const settled = await Promise.allSettled(attempts);
    expect(settled.filter(({ status }) => status === "fulfilled")).toHaveLength(1);
  });
});

describe("a coordinator that is killed and restarted", () => {
  test("C8: a counter that uses conditional writes counts each acknowledged increment exactly once", async () => {
    const rivals = await Promise.all(numbers(3).map(() => client()));
    await (rivals[0] as KvClient).put("counter", "0");
    let acknowledged = 0;
    let unknown = 0;
    let running = true;
    const increment = async (kv: KvClient): Promise<void> => {
      try {
        const entry = await kv.get("counter");
        if (entry === null) throw new Error("the counter is gone");
        await kv.put("counter", String(Number(entry.text()) + 1), { ifVersion: entry.version });
        acknowledged++;
      } catch (error) {
        if (!(error instanceof KvError)) throw error;
        if (error.outcome === "unknown") unknown++;
      }
    };
    const increments = rivals.map(async (kv) => {
      while (running) await increment(kv);
    });
    for (let kills = 0; kills < (LONG ? 3 : 1); kills++) {
      const target = acknowledged + 40;
      await until("40 increments", () => acknowledged >= target);
      await cluster.killCoordinator();
      await cluster.startCoordinator();
    }
    running = false;
    await Promise.all(increments);
    const value = Number((await (rivals[0] as KvClient).get("counter"))?.text());
    expect(value).toBeGreaterThanOrEqual(acknowledged);
    expect(value).toBeLessThanOrEqual(acknowledged + unknown);
  });

  test("C8: writes in flight are acknowledged after a retry, or their outcome is unknown", async () => {
    const kv = await client();
    const keys = numbers(400).map((number) => `in-flight:${number}`);
    await Promise.all(keys.map((key) => kv.put(key, "old")));
    const writes = Promise.allSettled(keys.map((key) => kv.put(key, "new")));
    await kv.get("nothing"); // its answer shows that the coordinator has received the writes
    await cluster.killCoordinator();
    await cluster.startCoordinator();
    const outcomes = await writes;
    const read = await texts(kv, keys);
    outcomes.forEach((outcome, index) => {
      if (outcome.status === "fulfilled") expect(read[index]).toBe("new");
      else expect(outcome.reason).toMatchObject({ outcome: "unknown" });
      expect(["old", "new"]).toContain(read[index]);
    });
    // Every later reader must see the same values.
    expect(await texts(await client(), keys)).toEqual(read);
  });
});

describe("reads at level one", () => {
  const keys = numbers(300).map((number) => `direct:${number}`);

  test("go directly to the storage nodes, and so work without a coordinator", async () => {
    const kv = await client();
    await Promise.all(keys.map((key) => kv.put(key, key, { consistency: "all" })));
    expect(await kv.get(keys[0] as string, { consistency: "one" })).toMatchObject({ stale: true });
    await cluster.killCoordinator();
    expect(await texts(kv, keys, { consistency: "one" })).toEqual(keys);
    await expect(kv.put("new", "1", { timeoutMs: 200 })).rejects.toMatchObject({ code: "NO_LEADER" });
    await cluster.startCoordinator();
    expect(await texts(kv, keys)).toEqual(keys);
  });

  test("go to the new owners after addnode, because a refusal makes the client ask who holds the slots", async () => {
    await cluster.call({ op: "setreplica", rf: 1 });
    const kv = await client();
    await Promise.all(keys.map((key) => kv.put(key, key)));
    expect(await texts(kv, keys, { consistency: "one" })).toEqual(keys);
    await cluster.startNode("D");
    await cluster.addNode("D");
    expect(await texts(kv, keys, { consistency: "one" })).toEqual(keys); // the coordinator reads the moved keys
    // While the coordinator is dead, only direct reads succeed. After its restart, the first reads
    // find it, and the next ones ask who holds the slots.
    await until("all reads to be direct", async () => {
      await cluster.killCoordinator();
      const direct = await texts(kv, keys, { consistency: "one", timeoutMs: 300 }).catch(() => undefined);
      await cluster.startCoordinator();
      for (let time = 0; time < 2; time++) await texts(kv, keys, { consistency: "one" });
      return direct;
    }).then((direct) => expect(direct).toEqual(keys));
    expect(await cluster.call({ op: "status" })).toMatchObject({ copies: 1 });
  });
});

test("any storage node redirects a client to the leader", async () => {
  const kv = await client(cluster.addressOf("B"));
  await kv.put("found", "by a node");
  expect((await kv.get("found"))?.text()).toBe("by a node");
});
