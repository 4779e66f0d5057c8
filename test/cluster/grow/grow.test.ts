// `./runtime up --nodes 3` on the store of `open`: with kills at random moments, and back again.
import fs from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { childrenOf } from "../../bench/systems/process-figures.ts";
import { LONG, longTest } from "../../support/long.ts";
import { PATIENT, PATIENT_FLAGS } from "../../support/patient.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess, startNode, startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { runtime, upOnOwnPorts, useProjects } from "../up/commands.ts";
import { addressesOfUp, expectCopies } from "./copies.ts";

const ROUNDS = Number(process.env["GROW_ROUNDS"] ?? 1);
const KILLS = LONG ? 5 : 1;
const KEYS = LONG ? 20_000 : 1_000;
const UP = await upOnOwnPorts("--no-http");
const GROW = ["up", "store", ...UP.slice(1), "--nodes", "3"];

useProjects();

const inFolder = (name: string): string => path.join(folder, name);

/** @returns each key with its version and value */
async function fill(directory: string, keys: number): Promise<string[]> {
  await using kv = await open(inFolder(directory), PATIENT);
  let next = 0;
  const writer = async (): Promise<void> => {
    while (next < keys) await kv.put(next % 2 === 0 ? `plain:${next++}` : `sorted:${next % 7}~${next++}`, `é${next}`);
  };
  await Promise.all(Array.from({ length: 200 }, writer));
  // The cluster repeats the journal of the large commit, but must keep the small one after it (T15).
  for (const value of ["x".repeat(70_000), "small"])
    await kv.atomic().put("plain:0", value).put("sorted:1~1", value).commit();
  return await contents(kv);
}

async function contents(kv: KvClient): Promise<string[]> {
  const all: string[] = [];
  for await (const entry of kv.scan({ values: true })) all.push(`${entry.key} ${entry.version} ${entry.text()}`);
  return all.sort();
}

async function contentsOfStore(directory: string): Promise<string[]> {
  await using kv = await open(inFolder(directory), PATIENT);
  return await contents(kv);
}

async function contentsOfCluster(): Promise<string[]> {
  await using kv = await connect(addressesOfUp(), PATIENT);
  return await contents(kv);
}

function killIfRunning(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // It has just ended.
  }
}

/** Kills the command, or first one of its processes, at a moment before or during the growth. */
async function interruptGrowth(random: () => number): Promise<void> {
  const up = startProgram("runtime", GROW, folder);
  const step = ["", "Growing", "Growing", "addnode"][Math.floor(random() * 4)] as string;
  let isOver = false;
  void Promise.allSettled([up.ready]).then(() => (isOver = true));
  await expect.poll(() => isOver || up.said().includes(step), { interval: 5 }).toBe(true);
  await sleep(random() ** 2 * 1_000);
  const children = childrenOf(up.child.pid ?? 0);
  const victims = children.filter(() => random() < 0.3);
  for (const pid of victims) killIfRunning(pid);
  if (victims.length > 0) await sleep(random() * 500);
  await killProcess(up, random() < 0.8 ? "SIGKILL" : "SIGINT");
}

for (let seed = SEED; seed < SEED + ROUNDS; seed++)
  test(`a growth that is killed at random moments ends with three copies of each key and version (seed ${seed})`, async () => {
    const random = seededRandom(seed);
    const written = await fill("store", KEYS);
    for (let kills = 0; kills < KILLS; kills++) await interruptGrowth(random);
    expect(await runtime([...GROW, "--detach"])).toMatchObject({ status: 0 });
    await expectCopies(3);
    await expect(open(inFolder("store"))).rejects.toThrow("use connect()");
    // The two new nodes have everything.
    await runtime(["down"]);
    fs.rmSync(inFolder("store/up/A"), { recursive: true });
    await expect(open(inFolder("store"))).rejects.toThrow("use connect()");
    expect(await runtime([...UP, "--detach"])).toMatchObject({ status: 0 });
    expect(await contentsOfCluster()).toEqual(written);
  });

longTest("a growth in the background outlives its command, and the next command waits for it", async () => {
  await fill("store", 20_000);
  const first = startProgram("runtime", [...GROW, "--detach"], folder);
  await expect.poll(first.said, { interval: 5 }).toContain("addnode B");
  await killProcess(first);
  expect(await runtime([...GROW, "--detach"])).toMatchObject({
    out: expect.stringMatching(/^Already running/),
    status: 0,
  });
  await expectCopies(3);
});

longTest("plain `up` serves the one copy, and `open` works again afterwards", async () => {
  await fill("data", 10);
  const served = await runtime([...UP], { input: "put apple 123\nexit\n" });
  expect(served).toMatchObject({ err: expect.stringContaining("with one copy"), status: 0 });
  expect((await runtime([...UP, "--detach"])).status).toBe(0);
  await expect(open(inFolder("data"))).rejects.toThrow("connect()");
  expect(await runtime([...UP, "--nodes", "3", "--detach"])).toMatchObject({ out: "", status: 2 });
  await runtime(["down"]);
  await using kv = await open(inFolder("data"));
  expect((await kv.get("apple"))?.text()).toBe("123");
});

longTest("a cluster shrinks to a store again, which can grow again", async () => {
  await fill("data", 1_000);
  const grow = [...UP, "--nodes", "3", "--detach"];
  expect((await runtime(grow)).status).toBe(0);
  expect((await runtime(["put", "apple", "123"])).status).toBe(0);
  const written = await contentsOfCluster();
  for (const id of ["B", "C"]) expect((await runtime(["removenode", id])).status).toBe(0);
  await runtime(["down"]);
  const leftovers = /delete\s+\S*data\/up\/B\s+and\s+\S*data\/up\/C/;
  expect(await runtime(grow)).toMatchObject({ err: expect.stringMatching(leftovers), status: 1 });
  await expect(open(inFolder("data"))).rejects.toThrow(leftovers);
  for (const id of ["B", "C"]) fs.rmSync(inFolder(`data/up/${id}`), { recursive: true });
  expect(await contentsOfStore("data")).toEqual(written);
  expect((await runtime(grow)).status).toBe(0);
  await expectCopies(3);
  expect(await contentsOfCluster()).toEqual(written);
});

longTest("the nodes move to other directories and addresses, and none of them is a store", async () => {
  const written = await fill("data", 100);
  expect((await runtime([...UP, "--nodes", "3"], { input: "exit\n" })).status).toBe(0);
  for (const id of ["B", "C"]) fs.renameSync(inFolder(`data/up/${id}`), inFolder(id));
  await expect(open(inFolder("data"))).rejects.toThrow("use connect()");
  fs.renameSync(inFolder("data/up/A"), inFolder("A"));
  const leader = await freePort();
  const joins: string[] = [];
  for (const id of ["A", "B", "C"]) {
    const port = await freePort();
    await startNode([String(port), "--id", id, "--data-dir", id, "--join", `127.0.0.1:${leader}`], folder).ready;
    joins.push("--join", `127.0.0.1:${port}`);
  }
  await startProgram("runtime", ["serve", "--port", String(leader), "--no-http", ...joins, ...PATIENT_FLAGS], folder)
    .ready;
  await using kv = await connect(`127.0.0.1:${leader}`, PATIENT);
  expect(await contents(kv)).toEqual(written);
  await expect.poll(() => kv.put("apple", "123", { consistency: "all" })).toBeDefined();
});

longTest("`up` says so if it starts an empty cluster beside a store, and git ignores both", async () => {
  await fill("store", 1);
  const { err, status } = await runtime([...UP, "--nodes", "1"], { input: "exit\n" });
  expect(err).toMatch(/^This new cluster is empty\. Your application's store is in store\.$/m);
  expect(status).toBe(0);
  for (const directory of ["store", "data/up"]) expect(fs.readdirSync(inFolder(directory))).toContain(".gitignore");
});
