// A node reports that it has caught up only with all that it has missed, and also under steady
// writes. Its readiness probe waits for that.
import { describe, expect, test } from "vitest";
import { A, B, C, FIRST, ScriptedCluster } from "./scripts/script.ts";

const KEYS = Array.from({ length: 40 }, (_, index) => `key ${index}`);

function putAll(cluster: ScriptedCluster, value: string): void {
  for (const key of KEYS) cluster.must({ op: "put", key, value });
}

/** Keeps writes in flight in every slot. */
function writeSteadily({ world }: ScriptedCluster): void {
  let count = 0;
  const write = (): void => world.request({ op: "put", key: `steady ${count++ % 100}`, value: "x" }, write);
  for (let writer = 0; writer < 4; writer++) write();
}

const valuesAt = (cluster: ScriptedCluster, address: string): Set<unknown> =>
  new Set(KEYS.map((key) => cluster.stored(address, key)?.value));

describe.each([1, 2, 3])("seed %i", (seed) => {
  test.each([
    ["its disk", 3],
    ["its disk, after its slots have dropped it", 2],
    ["an empty disk", 3],
  ])("a node that returns with %s has everything when it has caught up", (disk, copies) => {
    const cluster = new ScriptedCluster(seed, new Set(), { members: copies, copies });
    const { world } = cluster;
    putAll(cluster, "old");
    world.crashNode(B);
    world.runFor(copies === 2 ? 12_000 : 100);
    putAll(cluster, "new");
    writeSteadily(cluster);
    if (disk === "an empty disk") cluster.node(B).wipe();
    world.startNode(B);
    world.join({ op: "join", node: "B", address: B });
    world.runUntil(() => cluster.node(B).hasCaughtUp);
    expect(valuesAt(cluster, B)).toEqual(new Set(["new"]));
  });

  test("all nodes catch up after a restart of all processes, and stay so without the others", () => {
    const cluster = new ScriptedCluster(seed, new Set(), {});
    const { world } = cluster;
    world.crashNode(B);
    putAll(cluster, "new");
    world.crashCoordinator(FIRST);
    for (const address of [A, C]) world.crashNode(address);
    for (const address of [A, B, C]) world.startNode(address);
    world.startCoordinator(FIRST);
    world.runUntil(() => cluster.node(B).hasCaughtUp);
    expect(valuesAt(cluster, B)).toEqual(new Set(["new"]));
    world.runUntil(() => [A, C].every((address) => cluster.node(address).hasCaughtUp));
    world.crashNode(A);
    cluster.failOver();
    world.crashNode(C);
    world.runFor(5_000);
    expect(cluster.node(B).hasCaughtUp).toBe(true);
  });
});
