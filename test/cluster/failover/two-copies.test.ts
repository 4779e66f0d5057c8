// Two real nodes with two copies: the shell, commands and the library outlast the loss of one (M11).
import { afterEach, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { IMPATIENT, PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { startProgram } from "../../support/processes/node-process.ts";

afterEach(() => closeEverything());

async function pair(options = {}): Promise<ClusterProcess> {
  const cluster = await ClusterProcess.start({ nodes: 2, rf: 2, ...options });
  await cluster.call({ op: "put", key: "apple", value: "123", ...PATIENT });
  return cluster;
}

function command(cluster: ClusterProcess, line: string): ReturnType<typeof startProgram>["ended"] {
  return startProgram("runtime", [...line.split(" "), "--connect", cluster.address], cluster.folder).ended;
}

test.each(["SIGINT", "SIGKILL"] as const)("after %s to a node, a command and the library answer", async (signal) => {
  const cluster = await pair();
  await using kv = await connect(cluster.address, PATIENT);
  await cluster.kill("A", signal);
  const [entry, { code, stdout }] = await Promise.all([kv.get("apple"), command(cluster, "get apple")]);
  expect([entry?.text(), code, stdout]).toEqual(["123", 0, "apple -> 123\n"]);
});

test("commands say that they wait for a frozen node, and then answer", async () => {
  const cluster = await pair(IMPATIENT);
  cluster.node("A").child.kill("SIGSTOP");
  const ended = await Promise.all(
    ["get apple --json", "incr counter", "scan app"].map((line) => command(cluster, line)),
  );
  const waiting = "Node A does not answer. Waiting until its replica takes over...\n";
  for (const { code, stderr } of ended) expect([code, stderr.split(waiting).length]).toEqual([0, 2]);
  expect(JSON.parse(ended[0]!.stdout)).toMatchObject({ value: "123" });
  expect((await command(cluster, "get counter")).stdout).toBe("counter -> 1\n");
});
