// Every new process refuses servers and clients that are too old, and says what to do.
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { killProcess, type NodeProcess, startProgram } from "../../support/processes/node-process.ts";
import {
  buildRelease,
  clientOf,
  hasReleases,
  importOf,
  PREVIOUS_RELEASE,
  RELEASES,
} from "../../support/processes/release.ts";

const ADVICE = "too old for this one: stop all servers, and start them with the new version";
const REFUSAL = { code: "UNSUPPORTED_PROTOCOL", outcome: "failed", message: expect.stringContaining(ADVICE) };
const TOO_OLD = RELEASES.eleventh;

describe.skipIf(!hasReleases())("servers of the release before the previous one", () => {
  let cluster: ClusterProcess;
  const started: NodeProcess[] = [];

  function start(program: "runtime" | "node_server", args: readonly (string | number)[], build?: string): NodeProcess {
    const process = startProgram(program, args.map(String), cluster.folder, [], build);
    started.push(process);
    return process;
  }

  beforeAll(async () => {
    const build = buildRelease(TOO_OLD);
    const old = (...args: string[]) => start("runtime", [...args, "--connect", cluster.address], build).ended;
    cluster = await ClusterProcess.start({ build, nodes: 0 });
    await cluster.startNode("A");
    expect(await old("addnode", "A", cluster.addressOf("A"))).toMatchObject({ code: 0 });
    await until("a put", async () => (await old("put", "apple", "red")).code === 0 || undefined);
  });
  afterEach(() => Promise.all(started.splice(0).map((process) => killProcess(process, "SIGKILL"))));
  afterAll(() => cluster.close());

  test("the client library is refused at once, also through a node", async () => {
    // A client that searched on would never return.
    for (const address of [cluster.address, cluster.addressOf("A")])
      await expect(connect(address, { ...PATIENT, connectTimeoutMs: Infinity })).rejects.toMatchObject(REFUSAL);
  });

  test.each([
    ["the shell", 3, async () => ["put", "apple", "green", "--connect"]],
    ["a follower", 1, async () => ["follow", "backup", "--connect"]],
    ["a Redis port", 1, async () => ["redis", "--port", await freePort(), "--no-http", "--connect"]],
    ["a standby", 1, async () => ["serve", "--port", await freePort(), "--no-http", "--cluster-file", "new", "--join"]],
  ])("%s ends with the advice", async (_, status, words) => {
    const { code, stderr } = await start("runtime", [...(await words()), cluster.address]).ended;
    expect({ code, stderr }).toEqual({ code: status, stderr: expect.stringContaining(ADVICE) });
  });

  test("a node does not join", async () => {
    const node = start("node_server", [await freePort(), "--id", "B", "--data-dir", "B", "--join", cluster.address]);
    await soon(() => expect(node.said()).toMatch(new RegExp(`the cluster refused this node: .*${ADVICE}`)));
  });

  test("a new leader neither uses nor adds such a node, and has the data once all servers are new", async () => {
    await cluster.startNode("C");
    await cluster.killCoordinator("first", "SIGTERM");
    cluster.build = undefined; // ours
    await cluster.startCoordinator();
    await soon(() => expect(cluster.coordinator.said()).toContain(ADVICE));
    await using session = await openSession(cluster.address, PATIENT);
    await expect(session.call({ op: "get", key: "apple" })).rejects.toMatchObject({ code: "NO_QUORUM" });
    await soon(async () => expect(await session.call({ op: "status" }).then(JSON.stringify, String)).toContain(ADVICE));

    await cluster.killCoordinator("first", "SIGTERM");
    await cluster.kill("A", "SIGTERM");
    await Promise.all([cluster.startCoordinator(), cluster.startNode("A")]);
    await soon(async () => expect(await cluster.call({ op: "get", key: "apple" })).toMatchObject({ value: "red" }));
    await expect(cluster.addNode("C")).rejects.toMatchObject(REFUSAL);
  });
});

test.skipIf(!hasReleases())("a released client that is refused as too old shows the advice at once", async () => {
  const cluster = await ClusterProcess.start({ nodes: 1 });
  onTestFinished(() => cluster.close());
  const build = buildRelease(PREVIOUS_RELEASE);
  const released = await clientOf(build);
  // No client that sends a revision is too old yet, so this one claims the first protocol.
  const { PROTOCOL_VERSIONS } = await importOf<{ PROTOCOL_VERSIONS: number[] }>(build, "shared/protocol/version.js");
  PROTOCOL_VERSIONS.fill(1);
  onTestFinished(() => void PROTOCOL_VERSIONS.fill(2));
  const refusal = { code: "BAD_REQUEST", message: expect.stringContaining("upgrade the client") };
  for (const address of [cluster.address, cluster.addressOf("A")])
    await expect(released.connect(address, { ...PATIENT, connectTimeoutMs: Infinity })).rejects.toMatchObject(refusal);
});
