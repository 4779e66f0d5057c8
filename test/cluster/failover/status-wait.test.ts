// `status --wait` on real processes. Today's leader has the longest election timeout here, so it
// calls a suspended process healthy for longer than the command waits.
import { execFile } from "node:child_process";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { closeEverything, expectKept, fill, loadOn } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { programEnv } from "../../support/processes/node-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

const RUNTIME = path.join(import.meta.dirname, "../../../runtime");

interface Waiting {
  readonly ended: Promise<{ readonly status: number | null; readonly stdout: string; readonly stderr: string }>;
  readonly shows: (text: string) => Promise<unknown>;
}

function startWait(address: string, ...words: string[]): Waiting {
  let shown = "";
  const ended: Waiting["ended"] = new Promise((resolve) => {
    const args = [RUNTIME, "status", "--wait", ...words, "--connect", address];
    const child = execFile(process.execPath, args, { env: programEnv() }, (_error, stdout, stderr) =>
      resolve({ status: child.exitCode, stdout, stderr }),
    );
    child.stderr?.on("data", (text: string) => (shown += text));
    onTestFinished(() => void child.kill());
  });
  return { ended, shows: (text) => until(`the text "${text}"`, () => shown.includes(text)) };
}

// Each test continues with the cluster that the one before has left.
describe.for(["this", "the previous"])("with servers of %s release", (release) => {
  const isOld = release !== "this";
  const step = test.skipIf(isOld && !hasReleases());
  let cluster: ClusterProcess;
  const wait = (...words: string[]): Waiting => startWait(cluster.addresses.join(), ...words);

  beforeAll(async () => {
    cluster = await ClusterProcess.start({ build: isOld ? buildRelease(PREVIOUS_RELEASE) : undefined });
  });
  afterAll(() => closeEverything());

  step("it waits for a standby, and says so", async () => {
    const waiting = wait();
    await waiting.shows("Waiting: there is no standby\n");
    await cluster.startCoordinator("second");
    expect(await waiting.ended).toMatchObject({ status: 0, stdout: expect.stringContaining("may stop now") });
  });

  step.for(["node", "standby"])("it does not count a %s that has just begun to hang", async (kind) => {
    expect(await wait().ended).toMatchObject({ status: 0 });
    const standby = (await cluster.leader()) === "first" ? "second" : "first";
    const { child } = kind === "node" ? cluster.node("B") : cluster.coordinatorOf(standby);
    child.kill("SIGSTOP");
    onTestFinished(() => void child.kill("SIGCONT"));
    const { status, stdout, stderr } = await wait("1", "--json").ended;
    expect({ status, stderr }).toEqual({ status: 3, stderr: "" });
    expect(JSON.parse(stdout)).toMatchObject({ code: "TIMEOUT", obstacles: expect.any(Array) });
  });

  step("a restarted node has caught up when it returns", async () => {
    await cluster.kill("C");
    await fill(cluster, 5_000);
    const down = (await cluster.call({ op: "status" })).nodes.find(({ id }) => id === "C");
    expect(down?.catchingUp).toBe(true);
    const waiting = wait("--json");
    await cluster.startNode("C");
    const { nodes } = JSON.parse((await waiting.ended).stdout) as StatusAnswer;
    expect(nodes.map(({ keys }) => (keys ?? 0) >= 5_000)).toEqual([true, true, true]);
  });

  step("under steady writes, it outlasts the only coordinator that it was given", async () => {
    const load = await loadOn(cluster, { ...PATIENT, clients: 1, thinkMs: 5 });
    const leader = await cluster.leader();
    await cluster.kill("A", "SIGTERM");
    const waiting = startWait(cluster.addressOfCoordinator(leader));
    await waiting.shows("node A does not answer");
    await cluster.killCoordinator(leader);
    await cluster.startNode("A");
    await waiting.shows("there is no standby");
    await cluster.startCoordinator("third");
    expect(await waiting.ended).toMatchObject({ status: 0 });
    await load.stop();
    await expectKept(load);
  });

  step("it can begin while nothing runs, and with the address of a node", async () => {
    await cluster.killAll();
    const early = wait();
    await early.shows("Waiting: ");
    await Promise.all(cluster.nodeIds.map((id) => cluster.startNode(id)));
    const atNode = startWait(cluster.addressOf("A"));
    await atNode.shows("Waiting: ");
    await Promise.all(["first", "second"].map((name) => cluster.startCoordinator(name)));
    expect(await Promise.all([early.ended, atNode.ended])).toMatchObject([{ status: 0 }, { status: 0 }]);
  });

  step("with two copies, it does not wait", async () => {
    await soon(() => cluster.setReplica(2));
    expect(await wait().ended).toMatchObject({ status: 3, stderr: expect.stringContaining("`setreplica 3`") });
  });
});
