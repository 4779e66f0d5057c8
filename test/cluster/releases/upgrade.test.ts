// The data of every release opens in today's cluster, and a cluster of the previous release upgrades
// while it is in use. The releases are built from the history of the repository.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import { connect as connectToday } from "../../../shared/client/client.ts";
import { PACE_DEFAULT } from "../../../shared/limits.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { ask } from "../../coordinator/redis/talk.ts";
import { PATIENT, PATIENT_FLAGS } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { freePort, freePortRange } from "../../support/ports.ts";
import { closeEverything, expectFilled, expectKept, fill, loadOn } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import type { Load } from "../../support/load/load.ts";
import { longTest, variants } from "../../support/long.ts";
import {
  buildProgram,
  killProcess,
  type NodeProcess,
  programEnv,
  startProgram,
} from "../../support/processes/node-process.ts";
import { toArray } from "../../support/to-array.ts";
import { buildRelease, clientOf, hasReleases, PREVIOUS_RELEASE, RELEASES } from "../../support/processes/release.ts";

const TODAY = fileURLToPath(new URL("../../../", import.meta.url));
/** Acknowledged operations between two steps of an upgrade. */
const STRETCH = 100;
/** Between two requests at the Redis port. */
const THINK_MS = 10;
/** Clusters that these releases have created do not sort keys. */
const UNSORTED = ["first", "second", "third"];

const canBuild = hasReleases();

beforeAll(() => buildProgram());
afterEach(() => closeEverything());

describe.skipIf(!canBuild)("after an upgrade", () => {
  let folder = "";
  let ports: readonly string[] = [];

  beforeEach(async () => {
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-upgrade-"));
    ports = ["--port", String(await freePort()), "--http", String(await freePort())];
  });
  afterEach(() => {
    runtime(TODAY, ["down"]);
    fs.rmSync(folder, { recursive: true, force: true });
  });

  /** Runs a command of a release to its end. */
  function runtime(release: string, args: readonly string[]): { out: string; err: string; status: number } {
    const options = { cwd: folder, env: programEnv(), encoding: "utf8" } as const;
    const { stdout, stderr, status } = spawnSync(process.execPath, [path.join(release, "runtime"), ...args], options);
    return { out: stdout, err: stderr, status: status ?? -1 };
  }

  test.each(
    variants(
      Object.entries(RELEASES).filter(([name, commit]) => name === "first" || commit === PREVIOUS_RELEASE),
      Object.entries(RELEASES),
      2,
    ),
  )("data of the %s release is complete", async (name, commit) => {
    const old = buildRelease(commit);
    // An old release has no option for the ports of its nodes. It takes the first free ones.
    const start = ["up", "--detach", "--nodes", "2", ...ports];
    expect(runtime(old, start)).toMatchObject({ status: 0 });
    for (const command of ["put apple 123", "put pear 456", "put apple 124 all", "del pear", "setreplica 1"])
      expect(runtime(old, command.split(" ")), command).toMatchObject({ status: 0 });

    const beside = runtime(TODAY, start);
    expect(beside.err).toContain("type ./runtime down and then ./runtime up");
    expect(beside.status).toBe(commit === PREVIOUS_RELEASE ? 0 : 1);
    runtime(TODAY, ["down"]);
    const nodes = ["--nodes", "3", "--node-port", String(await freePortRange(3))];
    expect(runtime(TODAY, ["up", "--detach", ...nodes, ...ports, ...PATIENT_FLAGS])).toMatchObject({ status: 0 });
    expect(runtime(TODAY, ["get", "apple"]).out).toBe("apple -> 124\n");
    expect(runtime(TODAY, ["get", "pear"])).toMatchObject({ status: 1 });
    if (UNSORTED.includes(name)) await expectUnsorted();
    else expect(runtime(TODAY, ["scan", "apple~", "--reverse"])).toMatchObject({ status: 0 });
    if (commit === PREVIOUS_RELEASE) await rollBack(old, start);
  });

  /** Moves the keys into an empty cluster of the release, as docs/upgrades.md says. */
  async function rollBack(release: string, start: readonly string[]): Promise<void> {
    // The release has no election timeout, so a stall makes its cluster unavailable.
    const succeed = (args: readonly string[]): Promise<void> =>
      soon(() => expect(runtime(release, args)).toMatchObject({ status: 0 }));
    expect(runtime(TODAY, ["export", "keys.ndjson"])).toMatchObject({ status: 0 });
    runtime(TODAY, ["down"]);
    fs.renameSync(path.join(folder, "data"), path.join(folder, "upgraded"));
    await succeed(start);
    await succeed(["import", "keys.ndjson", "--connect", `127.0.0.1:${ports[1]}`]);
    await soon(() => expect(runtime(release, ["get", "apple"]).out).toBe("apple -> 124\n"));
  }

  async function expectUnsorted(): Promise<void> {
    expect(runtime(TODAY, ["scan", "apple~", "--reverse"]).err).toContain(
      "an older version has created this cluster, and it does not sort keys. Use export, and import into a new cluster",
    );
    const kv = await connectToday(`127.0.0.1:${ports[1]}`, PATIENT);
    const job = { name: "welcome", data: "{}", opts: {}, timestamp: 0 };
    await expect(bullmqBackend(kv)("mail", {}).addJob(job, "a")).rejects.toThrow("it does not sort keys");
    await kv.close();
  }
});

test.skipIf(!canBuild)("a rolling upgrade fails no request, and leaves a follower's backup exact", async () => {
  const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), coordinators: 2 });
  const follower = startPrevious(cluster, "follow", "backup");
  const redis = await countAtPreviousRedisPort(cluster);
  const libraries = await useWithBothLibraries(cluster);
  const step = async (): Promise<void> => {
    await Promise.all([libraries.step(), redis.step()]);
  };
  await soon(() => expect(follower.said()).toContain("the copy is whole"));
  await step();
  await useRedisPort(cluster);

  cluster.build = undefined; // ours
  for (const id of cluster.nodeIds) {
    await cluster.kill(id, "SIGTERM");
    await cluster.startNode(id);
    await untilCaughtUp(cluster);
    await step();
  }
  await restartCoordinators(cluster, step);
  await redis.end();
  await libraries.end();
  await expectExactBackup(cluster, follower);
});

longTest("a rolling upgrade during a move fails no request, and the new leader finishes the move", async ({ skip }) => {
  skip(!canBuild);
  const keys = 60_000;
  const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), coordinators: 2 });
  const latest = async () => (await cluster.call({ op: "ops" })).operations[0];
  const pace = (percent: number) => cluster.call({ op: "pace", percent });
  const upgradeNode = async (id: string): Promise<void> => {
    await cluster.kill(id, "SIGTERM");
    await cluster.startNode(id);
  };
  const untilInSync = async (id: string): Promise<void> => {
    await until(`${id} to be in sync`, async () => {
      const { nodes } = await cluster.call({ op: "status" });
      return nodes.some((node) => node.id === id && node.behindMs === null && node.state !== "suspect");
    });
  };
  await fill(cluster, keys);
  await cluster.startNode("D");
  const load = await loadOn(cluster, { ...PATIENT, clients: 1, thinkMs: 5 });

  cluster.build = undefined; // ours
  await upgradeNode("A");
  await untilInSync("A");
  await cluster.killCoordinator("second", "SIGTERM");
  await cluster.startCoordinator("second");
  await cluster.standbys(1);
  const adding = cluster.addNode("D").catch(() => undefined); // its leader stops
  await until(
    "the first slots to move",
    async () => (await latest())?.node === "D" && (await latest())!.slotsMoved > 0,
  );
  await cluster.killCoordinator("first", "SIGTERM");
  // A low pace makes the move outlast the restarts. It slows repair as much, so the waits for a
  // node run at a higher one.
  await pace(1);
  await upgradeNode("D");
  await pace(PACE_DEFAULT);
  await untilInSync("D");
  await pace(1);
  await upgradeNode("B");
  expect(await latest()).toMatchObject({ node: "D", phase: expect.stringMatching(/moving|waiting/) as string });
  await pace(100);
  await untilInSync("B");
  await adding;
  await cluster.operationsEnded();
  await expectNoneFailed(load);
  await expectFilled(cluster, keys);
});

longTest("a rollback to the previous release, with empty data directories, fails no request", async ({ skip }) => {
  skip(!canBuild);
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  const { step, end } = await useWithBothLibraries(cluster);
  await step();

  cluster.build = buildRelease(PREVIOUS_RELEASE);
  await restartCoordinators(cluster, step);
  for (const id of cluster.nodeIds) {
    await cluster.kill(id, "SIGTERM");
    fs.rmSync(cluster.dataOf(id), { recursive: true });
    await cluster.startNode(id);
    await cluster.call({ op: "join", node: id as NodeId, address: cluster.addressOf(id) });
    await untilCaughtUp(cluster);
    await step();
  }
  await end();
});

/** Keeps the client libraries of the previous release and of today busy. */
async function useWithBothLibraries(cluster: ClusterProcess): Promise<Record<"step" | "end", () => Promise<void>>> {
  const libraries = [(await clientOf(buildRelease(PREVIOUS_RELEASE))).connect, connectToday];
  const loads = await Promise.all(libraries.map((connect) => loadOn(cluster, { ...PATIENT, clients: 1, connect })));
  const clients = await Promise.all(libraries.map((connect) => connect(cluster.addresses, PATIENT)));
  onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));
  const copies = await Promise.all(clients.map((client) => client.live({ prefix: "count~" })));
  let count = 0;
  const step = async (): Promise<void> => {
    await Promise.all(loads.map((load) => load.progress(STRETCH)));
    await exchangeLargeValues(cluster.addresses.join(","), libraries);
    for (const client of clients) {
      await client.atomic().increment("count~a").increment("count~b").commit();
      expect(await client.stream("steps").add("step")).toEqual({ id: ++count });
      expect(await client.count({ prefix: "count~" })).toEqual({ count: 2 });
      await client.put(`step:${count}:done`, "");
      expect(await toArray(client.scan({ prefix: `step:${count}:` }))).toEqual([`step:${count}:done`]);
      const sale = client.atomic().increment("stock", -1, { min: 0 }).commit();
      await expect(sale).rejects.toMatchObject({ code: "OUT_OF_BOUNDS" });
    }
    const seen = () => copies.flatMap((copy) => [copy.get("count~a")?.text(), copy.get("count~b")?.text()]);
    await expect.poll(() => [...new Set(seen())]).toEqual([String(count)]);
  };
  const end = async (): Promise<void> => {
    for (const load of loads) await expectNoneFailed(load);
  };
  return { step, end };
}

/** Starts a command of the previous release that uses the cluster until the test ends. */
function startPrevious(cluster: ClusterProcess, ...words: string[]): NodeProcess {
  const args = [...words, "--connect", cluster.addresses.join()];
  const started = startProgram("runtime", args, cluster.folder, [], buildRelease(PREVIOUS_RELEASE));
  onTestFinished(async () => void (await killProcess(started, "SIGKILL")));
  return started;
}

/** Increments a key until `end`. An error, a lost increment or a repeated one breaks the sequence. */
async function countAtPreviousRedisPort(cluster: ClusterProcess): Promise<Record<"step" | "end", () => Promise<void>>> {
  const port = await freePort();
  await startPrevious(cluster, "redis", "--port", String(port), "--no-http").ready;
  const replies: unknown[] = [];
  const stopping = new AbortController();
  const counting = (async () => {
    for (; !stopping.signal.aborted; await sleep(THINK_MS))
      replies.push(...(await ask(port, "INCR visits").catch((error: unknown) => [error])));
  })();
  const stop = async (): Promise<void> => {
    stopping.abort();
    await counting;
  };
  onTestFinished(stop);
  const step = async (): Promise<void> => {
    const before = replies.length;
    await until("further replies of the Redis port", () => replies.length > before + 10);
  };
  const end = async (): Promise<void> => {
    await stop();
    expect(replies).toEqual(replies.map((_, at) => at + 1));
  };
  return { step, end };
}

/** Restores the follower's backup into a new cluster, and compares the two. */
async function expectExactBackup(cluster: ClusterProcess, follower: NodeProcess): Promise<void> {
  await soon(async () => expect((await cluster.call({ op: "status" })).followers).toMatchObject([{ behindMs: 0 }]));
  expect(await killProcess(follower, "SIGTERM")).toMatchObject({ code: 0 });
  const copy = await ClusterProcess.start({ nodes: 1 });
  const restore = ["restore", "backup", "--at", "now", "--connect", copy.address];
  const { code, stderr } = await startProgram("runtime", restore, cluster.folder).ended;
  expect(code, stderr).toBe(0);
  const original = await contentsOf(cluster);
  expect(original.size).toBeGreaterThan(STRETCH);
  expect(await contentsOf(copy)).toEqual(original);
}

async function contentsOf({ addresses }: ClusterProcess): Promise<Map<string, string>> {
  await using kv = await connectToday(addresses, PATIENT);
  const keys = await toArray(kv.scan());
  const entries = await Promise.all(keys.map((key) => kv.get(key)));
  return new Map(keys.map((key, at) => [key, Buffer.from(entries[at]?.bytes ?? []).toString("base64")]));
}

async function untilCaughtUp(cluster: ClusterProcess): Promise<void> {
  await until("all nodes to have everything", async () => {
    const { nodes } = await cluster.call({ op: "status" });
    return nodes.every(({ state, behindMs }) => state === "up" && behindMs === null) ? true : undefined;
  });
}

/** The standby first. @param step Runs after each */
async function restartCoordinators(cluster: ClusterProcess, step: () => Promise<void>): Promise<void> {
  for (const name of cluster.coordinatorNames.toReversed()) {
    await cluster.killCoordinator(name, "SIGTERM");
    await cluster.startCoordinator(name);
    await cluster.standbys(1);
    await step();
  }
}

async function expectNoneFailed(load: Load): Promise<void> {
  const { failed, unknown, errors } = await load.stop();
  expect({ failed, unknown }, JSON.stringify([...errors])).toEqual({ failed: 0, unknown: 0 });
  await expectKept(load);
}

async function useRedisPort(cluster: ClusterProcess): Promise<void> {
  await using kv = await connectToday(cluster.address, PATIENT);
  const server = await RedisServer.start({ host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, log: () => {} });
  const port = Number(server.address.split(":")[1]);
  const done = await ask(port, "MSET r 1 s 2", "MULTI", "SELECT 1", "INCR r", "SELECT 0", "INCR r", "EXEC", "MGET r s");
  expect([done[0], ...done.slice(6)]).toEqual(["+OK", ["+OK", 1, "+OK", 2], ["2", "2"]]);
  const watched = await ask(port, "WATCH r", "MULTI", "INCR r", "EXEC", "MSETNX t 1 u 2", "PUBLISH news hi");
  expect(watched.slice(3)).toEqual([[3], 1, 0]);
  await server.stop();
}

/** Large values travel in a form of their own. Clients of both releases read what the other wrote. */
async function exchangeLargeValues(address: string, releases: readonly (typeof connectToday)[]): Promise<void> {
  const clients = await Promise.all(releases.map((connect) => connect(address, PATIENT)));
  const text = "naïve 😀 ".repeat(10_000);
  const bytes = new Uint8Array(100_000).fill(200);
  for (const writer of clients) {
    await Promise.all([writer.put("large text", text), writer.put("large bytes", bytes)]);
    for (const reader of clients)
      for (const consistency of ["quorum", "one"] as const) {
        const [found, other] = await Promise.all(
          ["large text", "large bytes"].map((key) => reader.get(key, { consistency })),
        );
        expect([found?.isText, found?.text() === text, other?.isText]).toEqual([true, true, false]);
        expect(Buffer.compare(other?.bytes ?? new Uint8Array(), bytes)).toBe(0);
      }
  }
  await Promise.all(clients.map((client) => client.close()));
}
