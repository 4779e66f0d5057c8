// `node_server --join` and `--restored` with real processes.
import fs from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { timesOldDataAccepted } from "../../coordinator/core/replicas/log-positions.ts";
import { connect } from "../../shared/client/client.ts";
import { openSession } from "../../shared/client/connection/session.ts";
import { SLOTS } from "../../shared/limits.ts";
import { slotOf } from "../../shared/model/hash.ts";
import type { NodeStatus } from "../../shared/protocol/answers/status.ts";
import type { NodeId } from "../../shared/model/record.ts";
import { openDiskEngine } from "../../storage-node/engine/disk-engine.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { closeEverything, expectAllServed, expectKept, loadOn } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { killProcess, type NodeProcess, RawLink, startNode, startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";
import { serveArguments } from "../support/processes/serve.ts";

useOwnFolders();

const node = (id: string, ...more: string[]): NodeProcess =>
  startNode(["0", "--data-dir", id, "--id", id, ...more], folder);

async function addressOf(process: NodeProcess): Promise<string> {
  return `127.0.0.1:${(await process.ready).port}`;
}

async function members(coordinator: string): Promise<readonly NodeStatus[]> {
  const session = await openSession(coordinator, PATIENT);
  const { nodes } = await session.call({ op: "status" });
  await session.close();
  return nodes;
}

/** Waits for a log line that contains this text. */
async function logged(process: NodeProcess, text: string): Promise<Record<string, unknown>> {
  return await until(`"${text}" in the log`, () => {
    const line = process
      .said()
      .split("\n")
      .find((candidate) => candidate.includes(text) && candidate.endsWith("}"));
    return Promise.resolve(line === undefined ? undefined : (JSON.parse(line) as Record<string, unknown>));
  });
}

test("a node retries until a coordinator runs, can join through any node, and keeps its weight", async () => {
  const port = String(await freePort());
  const coordinator = `127.0.0.1:${port}`;
  const first = node("A", "--join", coordinator);
  expect(await logged(first, "cannot join yet")).toMatchObject({ level: "warn", code: "NODE_UNREACHABLE" });
  // The node may join before the coordinator prints its role.
  const { line } = await startProgram("runtime", await serveArguments("--port", port), folder).ready;
  expect(line).toMatch(/ role=(new|leader)$/);
  await logged(first, "joined the cluster");

  const second = node(
    "B",
    "--join",
    `127.0.0.1:${await freePort()}`,
    "--join",
    await addressOf(first),
    "--weight",
    "3",
  );
  await logged(second, "joined the cluster");
  const found = await members(coordinator);
  expect(found.map(({ id, weight }) => [id, weight])).toEqual([
    ["A", 1],
    ["B", 3],
  ]);
  expect(found[1]?.address).toBe(await addressOf(second));
});

test("V6: a voter that moved while there was no leader reports to the waiting coordinator", async () => {
  const leader = startProgram("runtime", await serveArguments(), folder);
  const before = node("A", "--join", await addressOf(leader));
  await logged(before, "joined the cluster");
  await killProcess(leader);
  await killProcess(before);
  const coordinator = await addressOf(startProgram("runtime", await serveArguments(), folder));
  const moved = node("A", "--join", coordinator);
  await logged(moved, "joined the cluster");
  expect(await members(coordinator)).toMatchObject([{ id: "A", address: await addressOf(moved) }]);
});

test("a node that the cluster refuses logs the reason and keeps running", async () => {
  const coordinator = await addressOf(startProgram("runtime", await serveArguments(), folder));
  await logged(node("A", "--join", coordinator), "joined the cluster");
  const second = startNode(["0", "--data-dir", "other", "--id", "A", "--join", coordinator], folder);
  expect(await logged(second, "the cluster refused this node:")).toMatchObject({ level: "error", code: "NODE_EXISTS" });
  const session = await openSession(await addressOf(second), PATIENT);
  expect(session.hello.cluster).toBeNull();
  await session.close();
});

test("a new node with a wrong token joins once its file is corrected", async () => {
  fs.writeFileSync(path.join(folder, "token"), "the-secret-of-this-cluster");
  fs.writeFileSync(path.join(folder, "copy"), "the-secret-of-another-cluster");
  const coordinator = await addressOf(startProgram("runtime", await serveArguments("--token-file", "token"), folder));
  const joining = node("A", "--join", coordinator, "--token-file", "copy");
  await logged(joining, "UNAUTHORIZED");
  fs.copyFileSync(path.join(folder, "token"), path.join(folder, "copy"));
  await logged(joining, "joined the cluster");
});

test("a coordinator with --create makes a cluster only if all nodes are new, and finds it when it has lost its files", async () => {
  const first = await addressOf(node("A"));
  const serve = async (...more: string[]): Promise<NodeProcess> =>
    startProgram("runtime", await serveArguments("--create", "--join", first, ...more), folder);
  const refused = await serve("--join", `127.0.0.1:${await freePort()}`);
  const creator = await serve();
  expect((await refused.ended).stderr).toMatch(
    /--create needs an answer from all nodes: .*\. Start them, then try again$/m,
  );
  expect((await creator.ready).line).toMatch(/ role=new$/);

  const session = await openSession(await addressOf(creator), PATIENT);
  await session.call({ op: "addnode", node: "A" as NodeId, address: first }, () => {});
  await session.close();
  await killProcess(creator);
  fs.rmSync(path.join(folder, "data"), { recursive: true });
  expect((await (await serve()).ready).line).toMatch(/ role=leader$/);
});

test("a coordinator whose token a running node refuses is not told to start that node", async () => {
  fs.writeFileSync(path.join(folder, "token"), "the-secret-of-this-cluster");
  fs.writeFileSync(path.join(folder, "copy"), "the-secret-of-another-cluster");
  const seed = await addressOf(node("A", "--token-file", "token"));
  const words = await serveArguments("--create", "--join", seed, "--token-file", "copy");
  expect((await startProgram("runtime", words, folder).ended).stderr).toMatch(/\. Correct that, then try again$/m);
});

test("N1, N7: --restored moves the data aside and starts empty, with the same id and a new incarnation", async () => {
  const coordinator = await addressOf(startProgram("runtime", await serveArguments(), folder));
  const first = node("A", "--join", coordinator);
  await logged(first, "joined the cluster");
  const { incarnation: before } = await logged(first, '"ready"');

  const inUse = await startNode(["0", "--data-dir", "A", "--restored"], folder).ended;
  expect(inUse).toMatchObject({ code: 1, stdout: "" });
  expect(inUse.stderr).toContain("another process uses the data directory A");

  await killProcess(first);
  const second = startNode(["0", "--data-dir", "A", "--restored"], folder);
  expect((await second.ready).line).toContain(" id=A ");
  expect(await logged(second, "moved the restored data aside")).toMatchObject({
    level: "warn",
    id: "A",
    aside: "A/before-restored-1",
  });
  const { incarnation: after } = await logged(second, '"ready"');
  expect(after).not.toBe(before);
  expect(fs.existsSync(path.join(folder, "A/before-restored-1/format.json"))).toBe(true);
  const session = await openSession(await addressOf(second), PATIENT);
  expect(session.hello.cluster).toBeNull();
  await expect(session.call({ op: "read", key: "apple" })).rejects.toMatchObject({ code: "NOT_OWNER" });
  await session.close();
});

test("a restart loop with --restored or --accept-old-data costs no more than one start", async () => {
  const coordinator = await addressOf(startProgram("runtime", await serveArguments(), folder));
  const nodes: NodeProcess[] = [];
  for (const id of ["A", "B"]) {
    nodes.push(node(id, "--join", coordinator));
    await logged(nodes.at(-1)!, "joined the cluster");
  }
  await Promise.all(nodes.map((each) => killProcess(each)));
  const takenPort = coordinator.split(":")[1]!;
  const loop = async (id: string, option: string): Promise<NodeProcess> => {
    for (let starts = 0; starts < 2; starts++)
      expect(await startNode([takenPort, "--data-dir", id, option], folder).ended).toMatchObject({ code: 1 });
    return startNode(["0", "--data-dir", id, option], folder);
  };
  const [restored, accepted] = await Promise.all([loop("A", "--restored"), loop("B", "--accept-old-data")]);

  expect((await restored.ready).line).toContain(" id=A ");
  expect(fs.readdirSync(path.join(folder, "A")).filter((name) => name.startsWith("before-"))).toHaveLength(1);
  const link = new RawLink((await accepted.ready).port);
  const { fence, log } = (await link.ask({ id: 1, op: "inspect" })) as { fence: number; log: unknown };
  link.close();
  expect([Math.floor(fence / 100), timesOldDataAccepted(log)]).toEqual([1, 1]);
});

test.each(["--join", "addnode"])("M12: a node that was given up keeps its files when %s adds it again", async (way) => {
  const coordinator = await addressOf(startProgram("runtime", await serveArguments(), folder));
  await logged(node("A", "--join", coordinator), "joined the cluster");
  const session = await openSession(coordinator, PATIENT);
  const ignore = (): void => {};
  await session.call({ op: "setreplica", rf: 1 }, ignore);
  const lost = node("B", "--join", coordinator);
  await logged(lost, "joined the cluster");
  const { incarnation } = await logged(lost, '"ready"');
  await killProcess(lost);
  await session.call({ op: "removenode", node: "B" as NodeId, force: true }, ignore);

  const found = way === "--join" ? node("B", "--join", coordinator) : node("B");
  if (way === "--join") await logged(found, "joined the cluster");
  else await session.call({ op: "addnode", node: "B" as NodeId, address: await addressOf(found) }, ignore);
  await session.close();
  await logged(found, "Its files stay in B/before-restored-1");
  expect(fs.readFileSync(path.join(folder, "B/before-restored-1/format.json"), "utf8")).toContain(incarnation);
  expect((await members(coordinator)).map(({ id }) => id)).toEqual(["A", "B"]);
});

test("M13: a member copies its files once, before accepted old data replaces its newer write", async () => {
  // The epochs that old data skips depose the leader for an election timeout.
  const serve = await serveArguments("--election-timeout", "3000");
  const coordinator = await addressOf(startProgram("runtime", serve, folder));
  const ports = { A: await freePort(), B: await freePort() };
  const start = (id: "A" | "B", ...more: string[]): NodeProcess =>
    startNode([String(ports[id]), "--data-dir", id, "--id", id, "--join", coordinator, ...more], folder);
  const session = await openSession(coordinator, PATIENT);
  onTestFinished(() => session.close());
  const kv = await connect(coordinator, PATIENT);
  onTestFinished(() => kv.close());
  let first = start("A");
  await logged(first, "joined the cluster");
  await session.call({ op: "setreplica", rf: 2 }, () => {});
  let member = start("B");
  await logged(member, "joined the cluster");
  await kv.put("apple", "in the snapshot", { consistency: "all" });
  await killProcess(first);
  fs.cpSync(path.join(folder, "A"), path.join(folder, "snapshot"), {
    recursive: true,
    filter: (file) => !file.endsWith(".sock"),
  });
  first = start("A");
  await expectCopies(coordinator, 2);
  await kv.put("apple", "after the snapshot", { consistency: "all" });
  await killProcess(member);
  await kv.put("pear", "makes the leader drop B");
  await until("the drop of B", async () => (await members(coordinator)).some(({ slots }) => slots === 0));
  await killProcess(first);
  fs.rmSync(path.join(folder, "A"), { recursive: true });
  fs.renameSync(path.join(folder, "snapshot"), path.join(folder, "A"));
  // A crash during the copy leaves this behind.
  fs.mkdirSync(path.join(folder, "B/before-copying/table"), { recursive: true });

  member = start("B");
  start("A", "--accept-old-data");
  await logged(member, "files stays in B/before-restored-1");
  await expectCopies(coordinator, 2);
  expect((await kv.get("apple"))?.text()).toBe("in the snapshot");
  await killProcess(member);
  await logged(start("B"), "joined the cluster");
  await expectCopies(coordinator, 2);
  const kept = fs.readdirSync(path.join(folder, "B")).filter((name) => name.startsWith("before-"));
  expect(kept).toEqual(["before-restored-1"]);
  expect(await valueIn("B/before-restored-1", "apple")).toBe("after the snapshot");
});

/** Waits until so many members are up, and each has every slot. */
async function expectCopies(coordinator: string, copies: number): Promise<void> {
  await until(`${copies} copies`, async () => {
    const found = await members(coordinator).catch(() => []);
    return found.filter(({ state, slots }) => state === "up" && slots === SLOTS).length === copies || undefined;
  });
}

async function valueIn(directory: string, key: string): Promise<unknown> {
  const events = { durable: (): void => {}, failed: (): void => {} };
  const engine = await openDiskEngine({ directory: path.join(folder, directory), events });
  const value = engine.read(slotOf(key, engine.recovered.identity.seed ?? 0), key)?.value;
  await engine.close();
  return value;
}

/** The log position that a node reports for itself, or that it has recorded for another one (N11). */
async function positionOf(incarnation: string, at: NodeProcess): Promise<number> {
  const link = new RawLink((await at.ready).port);
  const { log, heard } = (await link.ask({ id: 1, op: "inspect" })) as Record<"log" | "heard", unknown>;
  link.close();
  return new Map([...(heard as [string, number][]), log as [string, number]]).get(incarnation) ?? 0;
}

test("N11: a node whose data was replaced by a backup moves it aside and gets everything from the others", async () => {
  const coordinator = await addressOf(startProgram("runtime", await serveArguments(), folder));
  const first = node("A", "--join", coordinator);
  await logged(first, "joined the cluster");
  const port = await freePort();
  const second = startNode([String(port), "--data-dir", "B", "--id", "B", "--join", coordinator], folder);
  await logged(second, "joined the cluster");
  const incarnation = String((await logged(second, '"ready"'))["incarnation"]);
  await killProcess(second);
  const filter = (file: string): boolean => !file.endsWith(".sock");
  fs.cpSync(path.join(folder, "B"), path.join(folder, "backup"), { recursive: true, filter });

  const later = startNode([String(port), "--data-dir", "B"], folder);
  const before = await positionOf(incarnation, later);
  const session = await openSession(coordinator, PATIENT);
  const put = { op: "put", key: "apple", value: "new", consistency: "all" } as const;
  await until("a write on both nodes", async () => await session.call(put).catch(() => undefined));
  await until("A has recorded it", async () => (await positionOf(incarnation, first)) > before);
  await killProcess(later);
  fs.renameSync(path.join(folder, "B"), path.join(folder, "lost"));
  fs.renameSync(path.join(folder, "backup"), path.join(folder, "B"));

  const restored = startNode([String(port), "--data-dir", "B"], folder);
  expect(await logged(restored, "moved the restored data aside")).toMatchObject({
    id: "B",
    aside: "B/before-restored-1",
  });
  await logged(restored, "joined the cluster");
  await session.close();
  const link = new RawLink(port);
  expect(await link.ask({ id: 1, op: "read", key: "apple" })).toMatchObject({ status: "ok", value: "new" });
  link.close();
});

test("a standby joins at the address of a leader that is no voter", async () => {
  const cluster = await ClusterProcess.start({ nodes: 1 });
  try {
    await cluster.startCoordinator("second", cluster.addresses);
    await cluster.standbys(1);
    expect(await cluster.roleOf("second")).toBe("standby");
  } finally {
    await cluster.close();
  }
});

test("the coordinators move as docs/operations.md says, and a node restarts with its old --join", async () => {
  onTestFinished(() => closeEverything());
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  const oldFlags = cluster.addresses.flatMap((address) => ["--join", address]);
  const nodes = cluster.nodeIds.map((id) => cluster.addressOf(id));
  const load = await loadOn(cluster, { ...PATIENT, clients: 1, thinkMs: 20 });
  const wait = async (): Promise<void> => {
    const { ended } = startProgram("runtime", ["status", "--wait", "--connect", nodes.join()], folder);
    expect(await ended).toMatchObject({ code: 0 });
  };

  for (const name of ["third", "fourth"]) await cluster.startCoordinator(name, nodes);
  await cluster.standbys(3);
  for (const name of ["second", "first"]) {
    await wait();
    await cluster.killCoordinator(name, "SIGTERM");
  }

  await wait();
  await cluster.kill("A", "SIGTERM");
  await cluster.startNode("A", [], oldFlags);
  await logged(cluster.node("A"), "joined the cluster");
  expectAllServed(await load.stop());
  await expectKept(load);
});
