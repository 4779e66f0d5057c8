// `backup` and `restore --into` on a store of `open`, as cron and an operator run them.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { backupNames, put } from "../../coordinator/backup/backup-folders.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { toArray } from "../../support/to-array.ts";
import { addressesOfUp, expectCopies } from "../grow/copies.ts";
import { upOnOwnPorts, useProjects } from "../up/commands.ts";
import { holdfast, withBank } from "./bank.ts";

useProjects();

const DAY_MS = 86_400_000;
const inFolder = (name: string): string => path.join(folder, name);
const audit = (directory: string): Promise<string[]> => withBank((bank) => bank.audit(), directory);

test("a backup under load has every earlier payment and the right total, and leaves no follower", async () => {
  await withBank(async (bank) => {
    await bank.found();
    await bank.pay("before");
    let isRunning = true as boolean;
    const backup = holdfast("backup backups").finally(() => (isRunning = false));
    for (let count = 0; isRunning; count++) await bank.pay(`during${count}`, 1);
    expect(await backup).toContain("Wrote a full backup");
    expect(await holdfast("status")).not.toMatch(/follower/i);
  });
  fs.rmSync(inFolder("data"), { recursive: true });
  const unused = `--connect 127.0.0.1:${await freePort()}`;
  expect(await holdfast(`restore backups --at now ${unused}`, 3)).toContain("--into");
  expect(await holdfast("restore backups --into data")).toContain("its backups need a new folder");
  expect(await audit("data")).toContain("before");
  expect(await holdfast("backup backups", 2)).toMatch(/use another folder$/m);
});

test("a stopped store is backed up, and again in full after it went back to a snapshot", async () => {
  const backup = "backup backups --cluster-file store/up/cluster.json";
  expect(await holdfast(backup, 2)).toContain("there is no file");
  expect(fs.readdirSync(folder)).toEqual([]);
  await withBank(async (bank) => {
    await bank.found();
    await holdfast(backup);
    fs.cpSync(inFolder("store"), inFolder("snapshot"), {
      recursive: true,
      filter: (file) => !/\.(?:sock|tmp)$/.test(file),
    });
    await bank.pay("lost");
    expect(await holdfast(backup)).toContain("Added");
  }, "store");
  fs.rmSync(inFolder("store"), { recursive: true });
  fs.renameSync(inFolder("snapshot"), inFolder("store"));
  await withBank((bank) => bank.pay("kept"), "store");
  expect(await holdfast(backup)).toContain("went back to older data");
  await withBank((bank) => bank.pay("later"), "store");
  expect(JSON.parse(await holdfast(`${backup} --json`))).toMatchObject({ status: "ok", full: false });
  await holdfast("restore backups --into restored");
  expect(await audit("restored")).toEqual(["kept", "later"]);
});

test("versions and fencing tokens rise through two restores, and in the cluster that grows from them", async () => {
  const versions: string[] = [];
  let token = 0n;
  const edit = async (client: Promise<KvClient>): Promise<void> => {
    await using kv = await client;
    await using lock = await kv.lock("editor", { ttlMs: 60_000 });
    expect(lock.fencingToken).toBeGreaterThan(token);
    token = lock.fencingToken;
    using watch = kv.watch({ prefix: "page", since: "now" });
    await watch.ready;
    for (const ifVersion of versions)
      await expect(kv.put("page", "stale", { ifVersion })).rejects.toMatchObject({ code: "CONDITION_FAILED" });
    const { version } = await kv.put("page", "draft");
    for await (const change of watch) if (change.version === version) break;
    versions.push(version);
    await kv.put("page", "final");
  };
  for (const backups of ["first", "second"]) {
    await edit(open(inFolder("data"), PATIENT));
    await holdfast(`backup ${backups}`);
    await edit(open(inFolder("data"), PATIENT)); // in an epoch that the backup lacks
    fs.rmSync(inFolder("data"), { recursive: true });
    await holdfast(`restore ${backups} --into data`);
  }
  await holdfast("verify data");
  await holdfast((await upOnOwnPorts("--nodes", "3", "--no-http", "--detach")).join(" "));
  await expectCopies(3);
  await edit(connect(addressesOfUp(), PATIENT));
});

test("it needs shared or a port, and a folder without a follower", async () => {
  await using _exclusive = await open(inFolder("data"), PATIENT);
  expect(await holdfast("backup backups", 3)).toContain("{ shared: true }");
  await using _withPort = await open(inFolder("data"), { ...PATIENT, port: await freePort() });
  const follower = new FolderSink(inFolder("backups"), Infinity, () => {});
  await follower.open();
  expect(await holdfast("backup backups", 2)).toContain("another process writes");
  await follower.close();
  expect(await holdfast("backup backups")).not.toContain("Warning");
  expect(await holdfast("backup data/backups")).toContain("inside the store's directory");
});

test("it finishes the retention, and its status says if that has failed", async () => {
  await withBank((bank) => bank.found());
  const { cluster } = JSON.parse(fs.readFileSync(inFolder("data/up/cluster.json"), "utf8")) as { cluster: string };
  const sink = new FolderSink(inFolder("backups"), Infinity, () => {});
  await sink.open();
  for (const days of [50, 40, 20]) {
    await sink.begin();
    await sink.mark(`1.1-${cluster.slice(0, 8)}.other`, days * DAY_MS);
  }
  await sink.close();
  const before = backupNames(inFolder("backups"));
  const needed = inFolder(`backups/${before[3]}`);
  const intact = fs.readFileSync(needed);
  fs.truncateSync(needed, 10);
  expect(await holdfast("backup backups --keep 30d", 1)).toContain("cannot merge old files");
  expect(backupNames(inFolder("backups")).slice(0, 6)).toEqual(before);
  fs.writeFileSync(needed, intact);
  await holdfast("backup backups --keep 30d");
  expect(backupNames(inFolder("backups")).slice(0, 4)).toEqual(before.slice(2));
});

test("a restore that is killed leaves a directory that open refuses, and can run again", async () => {
  const keys = 5_000;
  const sink = new FolderSink(inFolder("backups"), Infinity, () => {});
  await sink.open();
  await sink.begin();
  await sink.write(Array.from({ length: keys }, (_, index) => put(`key${index}`, "value")));
  await sink.mark("1.1-7d3c");
  await sink.close();
  // A stall of this process can let the restore finish.
  await until("a kill in time", async () => {
    fs.rmSync(inFolder("data"), { recursive: true, force: true });
    const restore = startProgram("runtime", ["restore", "backups", "--into", "data"], folder);
    const signs = ["data/unfinished-restore/store/up/embedded", "data/up"];
    await until("a store", () => signs.some((name) => fs.existsSync(inFolder(name))));
    await killProcess(restore, "SIGKILL");
    return !fs.existsSync(inFolder("data/up"));
  });
  await expect(open(inFolder("data"), PATIENT)).rejects.toThrow("has not finished");
  await holdfast("restore backups --into data");
  await using kv = await open(inFolder("data"), PATIENT);
  expect(await toArray(kv.scan())).toHaveLength(keys);
  expect((await kv.get("key0"))?.version).toMatch(/^1201\./);
});
