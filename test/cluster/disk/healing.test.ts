// A node of a real cluster whose table is damaged heals from the others (N13), or has single keys
// repaired (N14).
import fs from "node:fs";
import { afterEach, expect, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { compactDirectory, verifyDirectory } from "../../../storage-node/engine/directory/offline.ts";
import { damageTable, flipBitIn, tableFile, zeroPageOf } from "../../support/engine/table-damage.ts";
import { LONG, longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import {
  closeEverything,
  expectFilled,
  expectKept,
  FEW_CLIENTS,
  fill,
  loadOn,
} from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

const KEYS = 1_000;
const ZONES = ["eu-1a", "eu-1b", "eu-1c"];
const WEIGHTS = [1, 2, 3];
const DAMAGES = Number(process.env["DAMAGES"] ?? 3);
/** The end of a value that `fill` writes. */
const valueOf = (index: number): string => `xxxx ${index}`;

afterEach(() => closeEverything());

/** Stops a node, moves its log into its table, and starts it again after the change. */
async function whileStopped(
  cluster: ClusterProcess,
  id: string,
  change: (directory: string) => unknown,
): Promise<void> {
  await cluster.kill(id, "SIGTERM");
  await compactDirectory(cluster.dataOf(id), { salvage: false, progress: () => {} });
  await change(cluster.dataOf(id));
  await cluster.startNode(id);
}

async function verify(cluster: ClusterProcess): Promise<{ readonly code: number | null; readonly stdout: string }> {
  return await startProgram("runtime", ["verify", "--connect", cluster.address], cluster.folder).ended;
}

async function healed(cluster: ClusterProcess, id: string): Promise<void> {
  await until(`${id} to heal`, () => cluster.node(id).said().includes("has deleted its damaged files"), 180_000);
  expect(fs.readdirSync(cluster.dataOf(id)).filter((name) => name.startsWith("before-"))).toEqual([]);
}

async function expectThreeIntactCopies(cluster: ClusterProcess): Promise<void> {
  await soon(async () => {
    const { nodes } = await cluster.call({ op: "status" });
    expect(nodes.map(({ slots, damage }) => [slots, damage])).toEqual(
      Array.from({ length: 3 }, () => [SLOTS, undefined]),
    );
  });
  expect(await verify(cluster)).toMatchObject({ code: 0, stdout: expect.stringMatching(/^(?:[ABC]: intact\n){3}$/) });
  await expectFilled(cluster, KEYS);
}

/** Later starts of its nodes have no `--zone`, and none has `--weight`. */
async function clusterWithZones(): Promise<ClusterProcess> {
  const cluster = await ClusterProcess.start({ zones: ZONES, weights: WEIGHTS });
  await expectZones(cluster);
  vi.spyOn(cluster, "zoneOf").mockReturnValue(undefined);
  return cluster;
}

async function expectZones(cluster: ClusterProcess): Promise<void> {
  await soon(async () => {
    const { nodes, zones, operations } = await cluster.call({ op: "status" });
    expect([zones?.length, operations.filter(({ phase }) => phase !== "done")]).toEqual([ZONES.length, []]);
    expect(cluster.nodeIds.map((id) => nodes.find((node) => node.id === id)?.zone)).toEqual(ZONES);
    expect(cluster.nodeIds.map((id) => nodes.find((node) => node.id === id)?.weight)).toEqual(WEIGHTS);
  });
}

test("a node with a lost page heals beside clients, keeps its zone and weight, and no answer is wrong", async () => {
  const cluster = await clusterWithZones();
  await fill(cluster, KEYS);
  const load = await loadOn(cluster, FEW_CLIENTS);
  await whileStopped(cluster, "B", (directory) => zeroPageOf(directory, valueOf(777)));
  await expectFilled(cluster, KEYS);
  await healed(cluster, "B");
  expect(await load.stop()).toMatchObject({ failed: 0 });
  await expectKept(load);
  await expectThreeIntactCopies(cluster);
  await expectZones(cluster);
  expect(cluster.coordinator.said()).toContain("node B is damaged");
  expect(cluster.coordinator.said()).not.toContain("give it up");
});

test("verify finds bits that flip in running nodes, and they are repaired by key once enough nodes are up", async () => {
  const http = await freePort();
  const cluster = await ClusterProcess.start({ http });
  await fill(cluster, KEYS);
  await using kv = await connect(cluster.addresses, PATIENT);
  const values = { A: "a small value", B: "a value that expires", C: `${"y".repeat(200_000)} a large value` };
  for (const [id, value] of Object.entries(values))
    await kv.put(`one slot~${id}`, value, { consistency: "all", ...(id === "B" && { ttlMs: 3_600_000 }) });
  const entries = async (): Promise<unknown> => {
    const found = await Promise.all(cluster.nodeIds.map((id) => kv.get(`one slot~${id}`)));
    return found.map((entry) => [entry?.text(), entry?.version, entry?.expiresAt]);
  };
  const before = await entries();
  for (const id of cluster.nodeIds) await whileStopped(cluster, id, () => {});
  await cluster.healthy();
  await cluster.kill("C");
  expect(await verify(cluster)).toMatchObject({ code: 3, stdout: expect.stringContaining("C: not checked") });
  flipBitIn(cluster.dataOf("A"), valueOf(555));
  const { code, stdout } = await verify(cluster);
  expect([code, stdout]).toEqual([
    1,
    expect.stringMatching(/A: damaged: the key "filled:555".*\n.*once node C is back/),
  ]);
  await soon(async () => expect(await cluster.call({ op: "repair" })).toMatchObject({ nodesDamaged: ["A"] }));
  const metrics = await (await fetch(`http://127.0.0.1:${http}/metrics`, { headers: { connection: "close" } })).text();
  expect(metrics).toMatch(/^kv_node_damaged\{node="A"\} 1\nkv_node_damaged\{node="B"\} 0$/m);
  expect(metrics).toMatch(/^kv_node_scrub_age_seconds\{node="B"\} \d/m);
  const status = await startProgram("runtime", ["status", "--connect", cluster.address], cluster.folder).ended;
  expect(status.stdout).toContain("Scrub     damage on A");
  await cluster.startNode("C");
  await cluster.healthy();
  for (const [id, value] of Object.entries(values)) flipBitIn(cluster.dataOf(id), value.slice(-13));
  await verify(cluster);
  await expectThreeIntactCopies(cluster);
  await soon(async () => {
    const later = await fetch(`http://127.0.0.1:${http}/metrics`, { headers: { connection: "close" } });
    expect(await later.text()).toMatch(/^kv_node_damage_age_seconds\{node="A"\} \d/m);
  });
  expect(await entries()).toEqual(before);
  expect(await kv.count({ prefix: "one slot~" })).toMatchObject({ count: 3 });
  for (const id of cluster.nodeIds)
    await soon(() => expect(cluster.coordinator.said()).toContain(`the damaged keys of node ${id} are repaired`));
  expect(cluster.coordinator.said()).not.toContain("starts empty");
  for (const id of cluster.nodeIds) {
    await cluster.kill(id, "SIGTERM");
    const options = { salvage: false, progress: (): void => {} };
    expect((await verifyDirectory(cluster.dataOf(id), options)).damage).toEqual([]);
    await compactDirectory(cluster.dataOf(id), options);
  }
});

if (LONG) {
  test("a node that is killed while it heals keeps its old files, and continues", async () => {
    const cluster = await ClusterProcess.start();
    await fill(cluster, 20 * KEYS);
    await whileStopped(cluster, "C", (directory) => fs.truncateSync(tableFile(directory), 8_192));
    await until("the old files to move", () => fs.existsSync(`${cluster.dataOf("C")}/before-healing-1`));
    await cluster.kill("C");
    await cluster.startNode("C");
    await healed(cluster, "C");
    await expectThreeIntactCopies(cluster);
  });

  test(`a cluster has three intact copies again after each of ${DAMAGES} random damages`, async () => {
    const random = seededRandom(SEED);
    const cluster = await ClusterProcess.start();
    await fill(cluster, KEYS);
    for (let number = 0; number < DAMAGES; number++) {
      const id = cluster.nodeIds[number % 3] as string;
      const logged = cluster.coordinator.said().length;
      await whileStopped(cluster, id, (directory) => {
        console.log(`${id}: ${damageTable(directory, random)}`);
        fs.rmSync(`${directory}/table/scrub`); // a week later
      });
      await expectFilled(cluster, KEYS);
      if (cluster.node(id).said().includes("is damaged")) {
        const isRepaired = (): boolean => cluster.coordinator.said().includes(`node ${id} are repaired`, logged);
        await until(`${id} to be mended`, () => isRepaired() || cluster.node(id).said().includes("starts empty"));
        if (!isRepaired()) await healed(cluster, id);
      }
      await expectThreeIntactCopies(cluster);
    }
  });
}

longTest(
  "two nodes that have a flipped bit in the names of different keys keep their files, until one is removed",
  async () => {
    const cluster = await ClusterProcess.start();
    await fill(cluster, KEYS);
    await cluster.kill("C"); // or the first one would heal at once
    await whileStopped(cluster, "A", (directory) => flipBitIn(directory, "filled:111"));
    await whileStopped(cluster, "B", (directory) => flipBitIn(directory, "filled:222"));
    await cluster.startNode("C");
    await cluster.healthy();
    await soon(async () => expect((await verify(cluster)).stdout.match(/It keeps its files/g)).toHaveLength(2));
    await expectFilled(cluster, KEYS);
    await using kv = await connect(cluster.addresses, PATIENT);
    await kv.put("apple", "1");
    await cluster.removeNode("A");
    await cluster.kill("A");
    await healed(cluster, "B");
    await expectFilled(cluster, KEYS);
  },
);

longTest("a node with an old copy of its data starts empty, and keeps its zone and weight", async () => {
  const cluster = await clusterWithZones();
  await whileStopped(cluster, "B", (directory) => fs.cpSync(directory, `${directory}-old`, { recursive: true }));
  await cluster.healthy();
  await fill(cluster, KEYS);
  await expectThreeIntactCopies(cluster);
  await whileStopped(cluster, "B", (directory) => {
    fs.rmSync(directory, { recursive: true });
    fs.renameSync(`${directory}-old`, directory);
  });
  await until("B to join", () => cluster.node("B").said().includes("joined the cluster"));
  await expectZones(cluster);
  await expectThreeIntactCopies(cluster);
});
