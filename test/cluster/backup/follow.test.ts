// Point-in-time restore with real processes: a client deletes half of the keys while others
// transfer money, and the leader has died before.
import { execFile } from "node:child_process";
import { readFileSync, statSync } from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, expect, test } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { Follower } from "../../../coordinator/backup/follower.ts";
import { FolderReader } from "../../../coordinator/backup/folder/reader.ts";
import { connect, type KvClient, type KvError } from "../../../shared/client/client.ts";
import { finderAt } from "../../../shared/client/connection/discovery.ts";
import { programEnv } from "../../support/processes/node-process.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";

const RUNTIME = fileURLToPath(new URL("../../../runtime", import.meta.url));
const ACCOUNTS = Array.from({ length: 10 }, (_, index) => `account:${index}`);
const ORDERS = Array.from({ length: 500 }, (_, index) => `order:${index}`);

afterAll(() => closeEverything());

/**
 * Moves money until the signal aborts. The sum of all accounts stays 0, also if an outcome is
 * unknown because the leader has died.
 */
async function transfer(kv: KvClient, signal: AbortSignal): Promise<void> {
  for (let round = 0; !signal.aborted; round++) {
    const [from = "", to = ""] = [ACCOUNTS[round % 10], ACCOUNTS[(round * 3 + 1) % 10]];
    if (from === to) continue;
    await kv
      .atomic()
      .increment(from, -1)
      .increment(to, 1)
      .commit()
      .catch((error: KvError) => expect(error.outcome).toBe("unknown"));
  }
}

interface Line {
  readonly key?: string;
  readonly value?: string;
  readonly at?: string;
}

/** The sum of all accounts at each mark of the folder. */
async function sumsIn(folder: string): Promise<readonly number[]> {
  const files = await new FolderReader(folder).files();
  const texts = files.toSorted((a, b) => a.from - b.from || (a.kind === "whole" ? -1 : 1));
  const balances = new Map<string, number>();
  const sums: number[] = [];
  for (const { name } of texts)
    for (const text of readFileSync(path.join(folder, name), "utf8").trim().split("\n")) {
      const { key, value, at } = JSON.parse(text) as Line;
      if (key?.startsWith("account:") === true) balances.set(key, Number(value ?? 0));
      if (at !== undefined) sums.push([...balances.values()].reduce((sum, balance) => sum + balance, 0));
    }
  return sums;
}

test("deleted keys return as they were, every mark has whole transactions, and the leader may die", async () => {
  const cluster = await ClusterProcess.start({ nodes: 1, coordinators: 2 });
  const kv = await connect(cluster.addresses, PATIENT);
  const folder = path.join(cluster.folder, "backups");
  await kv.putMany(ORDERS.map((key) => [key, `paid ${key}`] as const));
  const finder = finderAt(cluster.addresses, {});
  const [following, transferring] = [new AbortController(), new AbortController()];
  const copy = new FolderSink(folder, Infinity, () => undefined);
  const follower = new Follower(finder, copy, "backups", () => undefined);
  const followed = follower.run(following.signal);
  const transfers = [transfer(kv, transferring.signal), transfer(kv, transferring.signal)];
  await until("a full backup", () => follower.progress.isWhole);
  await cluster.killCoordinator(await cluster.leader());
  await kv.put("order:late", "paid after the leader died");
  const isSaved = async (text: string): Promise<true | undefined> => {
    const last = (await new FolderReader(folder).files()).findLast(({ kind }) => kind === "changes");
    const saved = readFileSync(path.join(folder, last?.name ?? ""), "utf8");
    return saved.slice(saved.indexOf(text)).includes('{"at"') && saved.includes(text) ? true : undefined;
  };
  await until("the last order to be saved", () => isSaved("order:late"));
  const before = new Date().toISOString();
  await kv.deleteMany(ORDERS.slice(0, 250)); // the mistake
  await kv.put("order:0", "wrong");
  await kv.put("order:since", "1");
  transferring.abort();
  await Promise.all(transfers);
  await until("the mistake to be saved", () => isSaved("order:since"));
  const args = [
    RUNTIME,
    "restore",
    folder,
    "--at",
    before,
    "--prefix",
    "order:",
    "--connect",
    cluster.addresses.join(),
  ];
  const env = programEnv();
  const { stdout } = await promisify(execFile)(process.execPath, args, { env });
  expect(stdout).toBe("Restored 250 keys and deleted 1. 251 did not change.\n");
  const entries = await kv.getMany([...ORDERS, "order:late"]);
  const texts = entries.map((entry) => (entry.status === "fulfilled" ? entry.value?.text() : entry.reason));
  expect(texts).toEqual([...ORDERS.map((key) => `paid ${key}`), "paid after the leader died"]);
  following.abort();
  await followed;
  await copy.close();
  const sums = await sumsIn(folder);
  expect(sums.length).toBeGreaterThan(2);
  expect(sums.filter((sum) => sum !== 0)).toEqual([]);
  for (const { name } of await new FolderReader(folder).files())
    expect(statSync(path.join(folder, name)).mode & 0o077).toBe(0);
  await Promise.all([kv.close(), finder.close()]);
});
