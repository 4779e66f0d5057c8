// Yesterday's programs and data work with today's cluster. Earlier releases are built from the
// history of the repository.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeAll, beforeEach, describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { bullmqBackend } from "../../../shared/client/adapters/bullmq.ts";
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
import { buildProgram, programEnv } from "../../support/processes/node-process.ts";
import { buildRelease, clientOf, hasReleases, PREVIOUS_RELEASE, RELEASES } from "../../support/processes/release.ts";

const TODAY = fileURLToPath(new URL("../../../", import.meta.url));
/** Acknowledged operations between two steps of an upgrade. */
const STRETCH = 100;
/** Clusters that these releases have created do not sort keys. */
const UNSORTED = ["first", "second", "third"];

/**
 * Run by the shell of each release. Together, the answers have all fields that programs can read.
 */
const COMMANDS = [
  "put apple 123",
  "get apple",
  "get none",
  "put apple 1 --if-absent",
  "put pear 456 --if-absent",
  "put apple 124 all",
  "setreplica 2",
  "setreplica 1",
  "scan",
  "where apple",
  "status",
  "nodes",
  "ring",
  "stats",
  "metrics",
  "ops",
  "plan setreplica 2",
  "show",
  "help get",
  "del pear",
  "removenode X",
];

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
  function runtime(release: string, args: readonly string[], input = ""): { out: string; err: string; status: number } {
    const options = { cwd: folder, input, env: programEnv(), encoding: "utf8" } as const;
    const { stdout, stderr, status } = spawnSync(process.execPath, [path.join(release, "runtime"), ...args], options);
    return { out: stdout, err: stderr, status: status ?? -1 };
  }

  /** The fields of all answers that a release gives to programs. */
  async function surface(release: string): Promise<readonly string[]> {
    const { out, err } = runtime(release, ["shell", "--json"], COMMANDS.join("\n"));
    const answers = out
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as { readonly status: string });
    expect(answers, err).toHaveLength(COMMANDS.length);
    onTestFailed(() => console.error(err, out)); // shows why a field is missing
    // The next coordinator has the same port, so this must not keep connections.
    const read = (at: string): Promise<Response> =>
      fetch(`http://127.0.0.1:${ports[3]}${at}`, { headers: { connection: "close" } });
    const metrics = await (await read("/metrics")).text();
    const { paths, components } = (await (await read("/openapi.json")).json()) as Readonly<Record<string, unknown>>;
    return [
      // Errors have the same fields everywhere.
      ...answers.flatMap((answer, index) =>
        fieldsOf(answer, answer.status === "ok" ? `${COMMANDS[index]}: ` : "error: "),
      ),
      ...[...metrics.matchAll(/^kv_\w+/gm)].map(([name]) => name),
      ...fieldsOf({ paths, components }, "REST: ").filter(
        (name) => !/\.(?:description|summary|examples?|minLength)\b/.test(name),
      ),
    ];
  }

  // The next tests use all of them, too.
  test.each(
    variants(
      Object.entries(RELEASES).filter(([name]) => name === "first"),
      Object.entries(RELEASES),
      2,
    ),
  )("data of the %s release is complete, and its programs find all fields that they know", async (name, commit) => {
    const old = buildRelease(commit);
    // An old release has no option for the ports of its nodes. It takes the first free ones.
    const start = ["up", "--detach", "--nodes", "2", ...ports];
    expect(runtime(old, start)).toMatchObject({ status: 0 });
    const before = await surface(old);

    const beside = runtime(TODAY, start);
    expect(beside.err).toContain("type ./runtime down and then ./runtime up");
    expect(beside.status).toBe(commit === PREVIOUS_RELEASE ? 0 : 1);
    runtime(TODAY, ["down"]);
    // With one more node, `ops` lists an addnode, as it does after the release's first start.
    const nodes = ["--nodes", "3", "--node-port", String(await freePortRange(3))];
    expect(runtime(TODAY, ["up", "--detach", ...nodes, ...ports, ...PATIENT_FLAGS])).toMatchObject({ status: 0 });
    expect(runtime(TODAY, ["get", "apple"]).out).toBe("apple -> 124\n");
    if (UNSORTED.includes(name)) await expectUnsorted();
    else expect(runtime(TODAY, ["scan", "apple~", "--reverse"])).toMatchObject({ status: 0 });

    const fields = new Set(await surface(old));
    expect(before.filter((field) => !fields.has(field))).toEqual([]);
    await useClient(old);
    await rollBack(old, start);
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
    await soon(() => expect(runtime(release, ["get", "key:2"]).out).toBe("key:2 -> value of key:2\n"));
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

  /** Uses the client library of a release as an application would. */
  async function useClient(release: string): Promise<void> {
    const { connect } = await clientOf(release);
    const kv = await connect(`127.0.0.1:${ports[1]}`, PATIENT);
    const keys = Array.from({ length: 100 }, (_, index) => `key:${index}`);
    const written = await Promise.all(keys.map((key) => kv.put(key, `value of ${key}`)));
    const read = await Promise.all(keys.map((key) => kv.get(key)));
    expect(read.map((found) => [found?.text(), found?.version])).toEqual(
      keys.map((key, index) => [`value of ${key}`, written[index]?.version]),
    );
    expect((await kv.get("key:1", { consistency: "one" }))?.text()).toBe("value of key:1");
    await expect(kv.put("key:1", "x", { ifVersion: "1.1" })).rejects.toMatchObject({ code: "CONDITION_FAILED" });
    await kv.delete("key:1", { ifVersion: written[1]?.version });
    expect(await kv.get("key:1")).toBeNull();
    const scanned: string[] = [];
    for await (const key of kv.scan({ prefix: "key:" })) scanned.push(key);
    expect(scanned).toHaveLength(99);
    await kv.close();
  }
});

test.skipIf(!canBuild)("a rolling upgrade from the previous release fails no request of any client", async () => {
  const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), coordinators: 2 });
  const { step, end } = await useWithBothLibraries(cluster);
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
  await end();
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

/**
 * Large values travel in another form in each release. Clients of both read what the other wrote.
 */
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

/** The paths of all fields of a JSON document. Items of lists count as one. */
function fieldsOf(value: unknown, at: string): string[] {
  if (Array.isArray(value)) return value.flatMap((item) => fieldsOf(item, `${at}[]`));
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([name, field]) => [`${at}.${name}`, ...fieldsOf(field, `${at}.${name}`)]);
}
