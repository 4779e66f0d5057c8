// The generator of damage to the files outside a node's directory: those of a coordinator, of `up`
// and of `open`. What is read afterwards is what was written, or nothing, or an error.
// `DAMAGES=1000` sets the number of damages in each test.
import fs from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { nodesWithData } from "../../../coordinator/cli/up/copied-directory.ts";
import { knownPorts, rememberPorts } from "../../../coordinator/cli/up/local-ports.ts";
import type { LocalVoterFile } from "../../../coordinator/core/election/local-voter.ts";
import { CoordinatorFiles } from "../../../coordinator/server/state-files.ts";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import type { ClusterFile } from "../../../shared/model/cluster-state.ts";
import type { ClusterId } from "../../../shared/model/record.ts";
import { EMBEDDED_NODE } from "../../../shared/net/inside.ts";
import { damageFile, filesBelow, oneOf } from "../../support/engine/any-file.ts";
import { LONG, sizedBy } from "../../support/long.ts";
import { freePort } from "../../support/ports.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { data, folder, opened, textOf, useDataDirectories } from "../embedded/folders.ts";

useDataDirectories();

const cluster = "3f2a9c41-d07b-4711-8e55-0c6b1d2e3f40" as ClusterId;
const KNOWN: ClusterFile = { format: 1, cluster, addresses: ["127.0.0.1:5001", "127.0.0.1:5002"] };
const VOTE = {
  format: 1,
  seat: "coordinator:1",
  cluster,
  record: { promised: 1_234, owner: "owner", ballot: [1_233, 56], state: JSON.stringify({ zone: "東京" }) },
} as unknown as LocalVoterFile;

type Damage = (files: readonly string[]) => void;

async function eachDamage(usual: number, attempt: (damage: Damage, number: number) => unknown): Promise<void> {
  const count = Number(process.env["DAMAGES"] ?? (LONG ? 10 * usual : usual));
  const random = seededRandom(SEED);
  let what = "";
  const damage: Damage = (files) => void (what = damageFile(oneOf(files, random), random));
  for (let number = 0; number < count; number++) {
    try {
      await attempt(damage, number);
    } catch (error) {
      throw new Error(`damage ${number} of seed ${SEED}: ${what}`, { cause: error });
    }
  }
}

function unlessDamaged(file: string): ClusterFile | undefined {
  try {
    return readClusterFile(file);
  } catch (error) {
    expect((error as Error).message).toContain(`${file} is damaged`);
    return undefined;
  }
}

test.each(["stopped", "running"])("a %s coordinator believes no damaged file", sizedBy("DAMAGES"), async (state) => {
  const file = path.join(data, "cluster.json");
  await eachDamage(50, async (damage) => {
    fs.rmSync(data, { recursive: true, force: true });
    const first = await CoordinatorFiles.open(file, () => {});
    first.saveCluster(KNOWN, true);
    first.saveVoter(VOTE);
    if (state === "running") damage(filesBelow(data));
    await first.close();
    if (state === "stopped") damage(filesBelow(data));
    const warnings: string[] = [];
    const next = await CoordinatorFiles.open(file, (text) => void warnings.push(text));
    try {
      const [known, vote] = [unlessDamaged(file), next.readVoter(cluster)];
      if (known || state === "running") expect(known).toEqual(KNOWN);
      if (vote || state === "running") expect(vote).toEqual(VOTE);
      else if (fs.existsSync(`${file}.voter`)) expect(warnings).toEqual([expect.stringContaining("is damaged")]);
    } finally {
      await next.close();
    }
  });
});

test("up takes the ports that it had, or the usual ones", sizedBy("DAMAGES"), async () => {
  const before = process.cwd();
  onTestFinished(() => process.chdir(before));
  process.chdir(folder);
  fs.mkdirSync("data/up", { recursive: true });
  const ports = { port: 57_401, http: 58_001 };
  await eachDamage(100, (damage) => {
    rememberPorts("first", ports);
    expect(knownPorts("first")).toEqual(ports);
    damage(filesBelow(data));
    expect([ports, {}]).toContainEqual(knownPorts("first"));
    rememberPorts("second", { port: (knownPorts("second").port ?? 0) + 1 });
  });
});

test("up finds a node that has lost any one file", async () => {
  await (await opened()).close();
  for (const file of filesBelow(path.join(data, "up", "A"))) {
    fs.renameSync(file, path.join(folder, "away"));
    expect(nodesWithData(path.join(data, "up")), file).toEqual(["A"]);
    fs.renameSync(path.join(folder, "away"), file);
  }
});

test("a store needs no file outside its node, and sends no tool elsewhere", sizedBy("DAMAGES"), async () => {
  const port = await freePort();
  const file = path.join(data, "up", "cluster.json");
  // The position belongs to the log, and to its generator.
  const others = (): string[] => filesBelow(data).filter((one) => !/\/up\/(?:A\/|position$)/.test(one));
  let kv = await opened(data, { port, shared: true });
  const known = readClusterFile(file) as ClusterFile;
  await eachDamage(8, async (damage, number) => {
    await kv.put("key", String(number));
    if (number % 2 === 0) await kv.close();
    damage(others());
    const { cluster: id, addresses } = unlessDamaged(file) ?? known;
    expect(id).toBe(known.cluster);
    expect([known.addresses, [EMBEDDED_NODE]]).toContainEqual(addresses);
    await kv.close();
    kv = await opened(data, { port, shared: true });
    expect(await textOf(kv, "key")).toBe(String(number));
    expect(readClusterFile(file)).toEqual(known);
  });
});
