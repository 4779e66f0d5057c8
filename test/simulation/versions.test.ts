// Servers that answer `hello` as earlier releases do. cluster/releases/ runs the real ones.
import { expect, test } from "vitest";
import { REVISION } from "../../shared/protocol/version.ts";
import { sleep } from "./workloads/application.ts";
import { withClient } from "./scripts/client-library.ts";
import { A, FIRST, KEY, ScriptedCluster, SECOND } from "./scripts/script.ts";

const ADVICE = "stop all servers, and start them with the new version";
const PREVIOUS = REVISION - 1;
const OLDER = REVISION - 2;

/** Changes the revision in the answers of a server. */
function play(cluster: ScriptedCluster, address: string, revision: number): void {
  cluster.drop(({ from, message }) => {
    if (from === address && "status" in message && "revision" in message) Object.assign(message, { revision });
    return false;
  });
}

test.each([FIRST, SECOND])("writes and watches survive a failover if %s is of the previous release", async (old) => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  for (const address of [old, A]) play(cluster, address, PREVIOUS);
  cluster.startStandby();
  await withClient(cluster, async (kv) => {
    const copy = await kv.live();
    cluster.world.crashCoordinator(FIRST);
    await copy.waitFor(await kv.put(KEY, "new", { consistency: "all" }));
    expect(copy.get(KEY)?.text()).toBe("new");
  });
});

test("a running client sends nothing to an older leader that takes over, and does not wait for another", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.startStandby();
  play(cluster, SECOND, OLDER);
  await withClient(cluster, async (kv) => {
    cluster.world.crashCoordinator(FIRST);
    await sleep(3_000);
    const before = cluster.world.timers.now;
    const refusal = { code: "UNSUPPORTED_PROTOCOL", outcome: "failed", message: expect.stringContaining(ADVICE) };
    await expect(kv.put(KEY, "new")).rejects.toMatchObject(refusal);
    expect(cluster.world.timers.now - before).toBeLessThan(1_000);
  });
  expect(cluster.stored(A)).toMatchObject({ value: "old" });
});

test("an older node gets no write from a new leader, and the others still make a quorum", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.startStandby();
  play(cluster, A, OLDER);
  await withClient(cluster, async (kv) => {
    cluster.world.crashCoordinator(FIRST);
    await kv.put(KEY, "new");
    await sleep(5_000);
  });
  expect(cluster.stored(A)).toMatchObject({ value: "old" });
  expect(JSON.stringify(cluster.must({ op: "status" }))).toContain(ADVICE);
});

test("every hello of a client, a node and a coordinator has the revision", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  const revisions = new Set<unknown>();
  cluster.world.network.onSend = ({ message }) =>
    void (message["op"] === "hello" && revisions.add(message["revision"]));
  cluster.startStandby();
  await withClient(cluster, async (kv) => {
    cluster.world.crashCoordinator(FIRST);
    await kv.put(KEY, "new");
  });
  expect([...revisions]).toEqual([REVISION]);
});
