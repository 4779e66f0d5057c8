// The generator of damage to any file of a real cluster's nodes, while they run or are stopped.
//
// `DAMAGES=100` sets the number of damages in each test, and `WAIT_MS` how long a healing may take.
// All share one cluster. A failure prints its steps, the logs, and the `SEED` that draws it first.
import fs from "node:fs";
import { crc32 } from "node:zlib";
import { afterAll, expect, test } from "vitest";
import { damageAnyOf, looksNewer, oneOf } from "../../support/engine/any-file.ts";
import { LONG, sizedBy } from "../../support/long.ts";
import { closeClusters, ClusterProcess } from "../../support/processes/cluster-process.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { DamagedCluster, IDS } from "./damaged-cluster.ts";

type Attempt = (cluster: DamagedCluster, random: () => number) => Promise<void>;

let shared: DamagedCluster | undefined;
afterAll(() => closeClusters());

async function eachDamage(longCount: number, attempt: Attempt): Promise<void> {
  const count = Number(process.env["DAMAGES"] ?? (LONG ? longCount : 1));
  const cluster = (shared ??= new DamagedCluster(await ClusterProcess.start()));
  for (let seed = SEED; seed < SEED + count; seed++) {
    const random = seededRandom(seed);
    cluster.beginDamage();
    try {
      await cluster.settled();
      await cluster.write(random);
      await attempt(cluster, random);
    } catch (error) {
      const story = cluster.story();
      shared = undefined;
      await closeClusters();
      throw new Error(`the damage of SEED=${seed}:\n${story}`, { cause: error });
    }
  }
}

/** One value for each node, which only that node will lose. */
async function ownValues(cluster: DamagedCluster): Promise<Map<string, string>> {
  const values = new Map<string, string>();
  for (const id of IDS) values.set(id, await cluster.writeAlone(`damaged at ${id}`));
  return values;
}

test("one node of three is damaged in any file: no answer is wrong, and it heals", sizedBy("DAMAGES"), async () => {
  await eachDamage(10, async (cluster, random) => {
    const { processes } = cluster;
    const id = oneOf(IDS, random);
    // A node that is new, or has just healed, has never had one.
    if (random() < 0.4) await cluster.checkpoint(id);
    if (random() < 0.7) await cluster.write(random);
    const signal = oneOf([undefined, undefined, "SIGTERM", "SIGKILL"] as const, random);
    cluster.note(`${id} ${signal ? `gets ${signal}` : "keeps running"}`);
    if (signal) await processes.kill(id, signal);
    const formatFile = `${processes.dataOf(id)}/format.json`;
    const format = fs.readFileSync(formatFile);
    cluster.note(damageAnyOf(() => cluster.filesOf(id), random));
    if (looksNewer(formatFile, format)) await processes.kill(id);
    if (looksNewer(formatFile, format)) {
      await expect(processes.startNode(id)).rejects.toThrow("can only read format");
      fs.writeFileSync(formatFile, format);
    }
    await cluster.supervise();
    await cluster.expectRightAnswers();
    await cluster.write(random, "quorum");
    await cluster.expectThreeIntactCopies([id]);
  });
});

test(
  "three running nodes each have a flipped bit in another value: a scrub mends all",
  sizedBy("DAMAGES"),
  async () => {
    await eachDamage(3, async (cluster, random) => {
      const values = await ownValues(cluster);
      for (const id of IDS) if (random() < 0.5) await cluster.checkpoint(id);
      if (random() < 0.7) await cluster.write(random);
      for (const [id, value] of values) cluster.flipValue(id, value, random);
      await cluster.expectThreeIntactCopies(IDS);
    });
  },
);

test(
  "three stopped nodes each have a damaged log: the manual's steps recover all keys",
  sizedBy("DAMAGES"),
  async () => {
    await eachDamage(2, async (cluster, random) => {
      const { processes } = cluster;
      const values = await ownValues(cluster);
      const signal = oneOf(["SIGTERM", "SIGKILL"] as const, random);
      // After a crash, a damaged last batch is a torn write.
      if (signal === "SIGKILL" || random() < 0.5) await cluster.writeAlone("later");
      const { epoch } = await processes.call({ op: "status" });
      const stopsCoordinator = random() < 0.5;
      cluster.note(`all nodes get ${signal}, and the coordinator ${stopsCoordinator ? "too" : "keeps running"}`);
      if (stopsCoordinator) await processes.killCoordinator(undefined, signal);
      await Promise.all(IDS.map((id) => processes.kill(id, signal)));
      for (const [id, value] of values) cluster.flipValue(id, value, random);

      cluster.note("all start, and have to keep their files");
      const before = checksumsOf(cluster);
      if (stopsCoordinator) await processes.startCoordinator();
      await Promise.all(IDS.map((id) => processes.startNode(id)));
      await Promise.all(IDS.map((id) => processes.kill(id, "SIGTERM")));
      expect(checksumsOf(cluster)).toEqual(before);

      for (const id of IDS) {
        const salvage = startProgram("runtime", ["compact", id, "--salvage", "--json"], processes.folder);
        const { code, stdout, stderr } = await salvage.ended;
        cluster.note(`compact ${id} --salvage has ended with ${code}: ${stdout}${stderr}`);
        expect(JSON.parse(stdout)).toMatchObject({ nodes: [{ salvage: { log: expect.anything() } }] });
      }
      cluster.note("all start with --accept-old-data, and then repair runs");
      await Promise.all(IDS.map((id) => processes.startNode(id, [], ["--accept-old-data"])));
      await processes.healthy();
      await processes.call({ op: "repair" });
      const status = await processes.call({ op: "status" });
      expect(status.epoch - epoch, "skipped epochs (N11)").toBeGreaterThan(100);
      await cluster.expectRightAnswers();
      await cluster.expectThreeIntactCopies([]);

      cluster.note("C is damaged again, and keeps its files, because A and B may lack what they have");
      const value = await cluster.writeAlone("damaged at C");
      await processes.kill("C", "SIGTERM");
      cluster.flipValue("C", value, random);
      await processes.startNode("C");
      await cluster.settled();
      const kept = `${processes.dataOf("C")}/before-restored-1`;
      expect(fs.readdirSync(kept)).toContain("format.json");
      fs.rmSync(kept, { recursive: true });
    });
  },
);

function checksumsOf(cluster: DamagedCluster): string[] {
  const files = IDS.flatMap((id) => cluster.filesOf(id)).filter((file) => !file.endsWith(".sock"));
  return files.map((file) => `${file} ${crc32(fs.readFileSync(file))}`);
}
