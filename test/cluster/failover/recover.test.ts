// `recover --unsafe` with real processes. Two of three voters are lost with their disks, and the
// last one becomes the only voter. The command is refused while an election is possible, and needs
// two confirmations.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything, expectFilled, fill } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { longTest } from "../../support/long.ts";
import { killNodes, killProcess, startProgram, programEnv } from "../../support/processes/node-process.ts";

const RUNTIME = fileURLToPath(new URL("../../../runtime", import.meta.url));
const LIMIT_MS = 60_000;
const FILLED = 500;

afterEach(async () => {
  await closeEverything();
  await killNodes();
});

/** Runs `runtime recover` with the first coordinator's cluster file, and types these lines. */
function recover(
  cluster: ClusterProcess,
  args: readonly string[],
  typed: readonly string[] = [],
): { status: number | null; said: string } {
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    [RUNTIME, "recover", "--cluster-file", "cluster.json", ...args],
    {
      cwd: cluster.folder,
      input: typed.map((line) => `${line}\n`).join(""),
      encoding: "utf8",
      timeout: LIMIT_MS,
      env: programEnv(),
    },
  );
  return { status, said: stdout + stderr };
}

/**
 * A cluster that has lost two of three voters: node A with its disk, and the coordinator's vote.
 * The new coordinator waits.
 */
async function clusterWithoutMajority(): Promise<{ cluster: ClusterProcess; id: string }> {
  const cluster = await ClusterProcess.start({ nodes: 2 });
  await fill(cluster, FILLED);
  const { cluster: id } = await cluster.call({ op: "status" });
  expect(recover(cluster, ["--unsafe", "--yes", "--yes"])).toMatchObject({ status: 1 });
  await Promise.all([cluster.kill("A"), cluster.killCoordinator()]);
  fs.rmSync(cluster.dataOf("A"), { recursive: true });
  cluster.forgetCluster("first");
  await cluster.startCoordinator("first", [cluster.addressOf("B")]);
  expect(await cluster.roleOf("first")).toBe("waiting");
  return { cluster, id: String(id) };
}

test("V1–V3: after two of three voters are lost, the last one elects a leader and serves its data", async () => {
  const { cluster, id } = await clusterWithoutMajority();
  expect(recover(cluster, [])).toMatchObject({ status: 2 });
  expect(recover(cluster, ["--unsafe", "--yes"])).toMatchObject({ status: 1 });
  const refused = recover(cluster, ["--unsafe"], ["gone", "another cluster"]);
  expect(refused.status, refused.said).toBe(1);
  expect(refused.said).toMatch(
    /Voters that do not answer \(2 of 3\):\n {2}A \(127\.0\.0\.1:\d+\)\n {2}coordinator:\S+ \(\S+\)\nThe new voters:\n {2}B /,
  );
  expect(refused.said).toContain("Nothing was changed.");
  expect(await cluster.roleOf("first")).toBe("waiting");
  const done = recover(cluster, ["--unsafe"], ["gone", id]);
  expect(done.status, done.said).toBe(0);
  expect(done.said).toContain("some writes in 4096 slots");
  expect(done.said).toContain("`status` has the next step");
  expect(await cluster.leader()).toBe("first");
  // M2: the last node soon serves alone, with all of its data.
  await until(
    "the last node to have all slots alone",
    async () => {
      const { nodes } = await cluster.call({ op: "status" });
      return nodes.find((node) => node.id === "A")?.slots === 0 ? true : undefined;
    },
    LIMIT_MS,
  );
  const kv = await connect(cluster.addresses, PATIENT);
  await kv.put("after", "it");
  await kv.close();
  await expectFilled(cluster, FILLED);
  await cluster.removeNode("A");
  const { nodes, voters } = await cluster.call({ op: "status" });
  expect(nodes.map((node) => node.id)).toEqual(["B"]);
  expect(voters.map((voter) => voter.id)).not.toContain("A");
  // Now an election is possible, so the command is refused.
  expect(recover(cluster, ["--unsafe", "--yes", "--yes"])).toMatchObject({ status: 1 });
});

longTest("recover needs --unsafe, and `--yes` twice to confirm both questions", async () => {
  const { cluster, id } = await clusterWithoutMajority();
  expect(recover(cluster, [])).toMatchObject({ status: 2 });
  expect(recover(cluster, ["--unsafe", "--force"])).toMatchObject({ status: 2 });
  expect(recover(cluster, ["--unsafe", "--yes"])).toMatchObject({ status: 1 });
  const { status, said } = recover(cluster, ["--unsafe", "--yes", "--yes", "--json"]);
  expect(status, said).toBe(0);
  expect(JSON.parse(said)).toMatchObject({ status: "ok", cluster: id, voters: ["B"], missingNodes: ["A"] });
  expect(await cluster.leader()).toBe("first");
});

test("a node that refuses our token does not count as lost", async () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-recover-"));
  fs.writeFileSync(path.join(folder, "token"), "token-0123456789abcdef");
  const node = startProgram("node_server", ["0", "--data-dir", "A", "--token-file", "token"], folder);
  const { port } = await node.ready;
  const file = { format: 1, cluster: "00000000-0000-4000-8000-000000000000", addresses: [`127.0.0.1:${port}`] };
  fs.writeFileSync(path.join(folder, "cluster.json"), JSON.stringify(file));
  const { said } = recover({ folder } as ClusterProcess, ["--unsafe", "--yes", "--yes"]);
  expect(said).toMatch(/^runtime: this cluster requires a token/);
  await killProcess(node, "SIGKILL");
  fs.rmSync(folder, { recursive: true });
});
