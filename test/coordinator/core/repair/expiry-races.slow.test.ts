// E6: the leader stops sweeping a slot whose listing shows no expiry. A write with a TTL that is
// concurrent with that listing must still be swept.
import { expect, test } from "vitest";
import { A, B, C, expirySweep, FIRST, ScriptedCluster, writes } from "../../../simulation/scripts/script.ts";

type Race = (cluster: ScriptedCluster, write: () => unknown) => void;

const RACES: Readonly<Record<string, Race>> = {
  "begins and ends while the lists are on their way back": (cluster, write) => {
    cluster.runUntilSent(expirySweep);
    const release = cluster.hold(({ to, message }) => to === FIRST && JSON.stringify(message).includes("lasting"));
    cluster.world.runFor(20);
    write();
    cluster.world.runFor(50);
    release();
  },
  "begins before the listing, and reaches the replicas after it": (cluster, write) => {
    const release = cluster.hold(writes());
    write();
    cluster.runUntilSent(expirySweep);
    cluster.world.runFor(50);
    release();
  },
};

test.each(Object.entries(RACES))("a write with a TTL is swept if it %s", (_when, race) => {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 1 });
  const isDeleted = (key: string): boolean => [A, B, C].every((node) => cluster.stored(node, key)?.value === null);
  cluster.must({ op: "atomic", changes: [{ op: "put", key: "expire", value: "1" }] });
  const ttlMs = 2_500;
  for (const [key, message] of Object.entries({
    put: { op: "put", key: "put", value: "1", ttlMs },
    expire: { op: "expire", key: "expire", ttlMs },
    increment: { op: "increment", key: "increment", ttlMs },
    atomic: { op: "atomic", changes: [{ op: "put", key: "atomic", value: "1", ttlMs }] },
  })) {
    // After this key, the next listing is the one that finds no expiry.
    cluster.put("1", { key: "bait", ttlMs: 1 });
    cluster.world.runUntil(() => isDeleted("bait"));
    race(cluster, () => cluster.send({ ...message, timeoutMs: 10_000 }));
    cluster.world.runFor(5_000);
    expect(isDeleted(key), key).toBe(true);
  }
});
