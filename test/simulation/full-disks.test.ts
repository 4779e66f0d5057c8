// What works while disks are full (C17). The shape `full` draws the same at random.
import { describe, expect, test } from "vitest";
import { commitAndFill, fill } from "./scripts/full-disks.ts";
import { A, B, C, KEY, resultOf, ScriptedCluster, SECOND, writes } from "./scripts/script.ts";

const putInTransaction = { op: "atomic", changes: [{ op: "put", key: KEY, value: "refused" }] };
const deleteInTransaction = { op: "atomic", changes: [{ op: "delete", key: KEY }] };

function clusterWithValue(setup = {}): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), setup);
  cluster.put("old");
  return cluster;
}

describe.each(["deletes", "nothing"] as const)("if the disks take only %s", (admission) => {
  test("a committed transaction writes its keys", () => {
    const cluster = clusterWithValue();
    commitAndFill(cluster, admission);
    expect(cluster.get()).toBe("new");
  });

  test("a new leader finishes it, although it has to write the journal again", () => {
    const cluster = clusterWithValue();
    cluster.drop(({ from, to }) => from === SECOND && to === C);
    const end = cluster.drop(writes({ key: KEY }));
    commitAndFill(cluster, admission);
    cluster.failOver();
    end();
    expect(resultOf(cluster.ask({ op: "get", key: KEY, timeoutMs: 10_000 }))).toBe("new");
  });

  test("a put that only one replica had space for is finished", () => {
    const cluster = clusterWithValue();
    fill(cluster, admission, [B, C]);
    cluster.put("new");
    expect(cluster.get()).toBe("new");
  });

  test("replicas that differ are repaired for a read", () => {
    const cluster = clusterWithValue();
    const end = cluster.drop(writes({ to: [B] }));
    cluster.put("new");
    fill(cluster, admission);
    end();
    cluster.world.crashNode(C);
    cluster.world.runFor(500);
    expect(cluster.get()).toBe("new");
  });

  test("new values are refused at once, and accepted again when there is space", () => {
    const cluster = clusterWithValue();
    fill(cluster, admission, [B, C]);
    cluster.world.runFor(500);
    const requests = [
      { op: "put", key: KEY, value: "refused" },
      { op: "append", key: KEY, value: "!" },
      putInTransaction,
    ];
    const answers = [...requests, { op: "get", key: KEY }].map((request) => cluster.send(request));
    expect(answers.map((answer) => resultOf(answer()))).toEqual(["DISK_FULL", "DISK_FULL", "DISK_FULL", "old"]);
    expect(cluster.stored(A)?.value).toBe("old");
    fill(cluster, "puts");
    cluster.world.runFor(500);
    cluster.put("new");
  });

  test("a transaction that only deletes is accepted like a delete", () => {
    const cluster = clusterWithValue();
    fill(cluster, admission);
    cluster.world.runFor(500);
    const results = [resultOf(cluster.ask(deleteInTransaction)), cluster.get()];
    expect(results).toEqual(admission === "deletes" ? ["ok", "NOT_FOUND"] : ["DISK_FULL", "old"]);
  });
});

test("one full disk of three keeps its reserve", () => {
  const cluster = clusterWithValue();
  fill(cluster, "deletes", [C]);
  cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] });
  cluster.world.runFor(10_000);
  expect([A, B, C].map((node) => cluster.stored(node)?.value)).toEqual(["new", "new", "old"]);
});

test("slots move to a new node although their full replicas differ", () => {
  const cluster = clusterWithValue({ members: 2 });
  const end = cluster.drop(writes({ to: [B] }));
  cluster.ask({ op: "put", key: KEY, value: "new", timeoutMs: 100 });
  fill(cluster, "deletes", [A, B]);
  cluster.failOver();
  end();
  cluster.must({ op: "addnode", node: "C", address: C });
  expect(cluster.stored(C)?.value).toBe("new");
});

test("the leader pauses between attempts if even the reserve refuses", () => {
  const cluster = clusterWithValue();
  for (const node of [A, B, C]) cluster.node(node).disk.hasReserve = false;
  commitAndFill(cluster, "nothing");
  let attempts = 0;
  cluster.delay(0, (passing) => writes({ to: [A], key: KEY })(passing) && ++attempts < 0);
  cluster.world.runFor(1_000);
  expect(attempts).toBeGreaterThan(0);
  expect(attempts).toBeLessThanOrEqual(20);
  fill(cluster, "puts");
  expect(cluster.get()).toBe("new");
});
