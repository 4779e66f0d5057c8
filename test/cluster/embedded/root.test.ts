// Root works in the store of another user, and all that it leaves there belongs to that user.
import { execSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import type { NodeId } from "../../../shared/model/record.ts";
import { setDamagedDataAside } from "../../../storage-node/engine/directory/set-aside.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess, startNode, startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { runtime, upOnOwnPorts, useProjects } from "../up/commands.ts";
import { runApplication, startApplication } from "./applications.ts";

const OWNER = "4711:4712";
const NODE = ["0", "--data-dir", "data/up/A"];
const WRITE = `const kv = await open({ shared: true }); await kv.put("a", "a value of the log");`;
/** The owner may not be able to read the repository, so the code is loaded first. */
const AS_OWNER = `await (await (await load())(":memory:", { timeoutMs: 60_000 })).close();
  process.setgroups([]); process.setgid(4712); process.setuid(4711);`;
/** To the owner's files, this root is like any other user. */
const AS_STRANGER = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"];

useProjects();

function inStore(name: string): string {
  return path.join(folder, "data/up", name);
}

function ownerOf(file: string): string {
  const { uid, gid } = fs.lstatSync(file);
  return `${uid}:${gid}`;
}

/** @param expected Parts of names that must be there. */
function expectAllOwned(...expected: readonly string[]): void {
  const names = fs.readdirSync(inStore(""), { recursive: true, encoding: "utf8" });
  for (const part of expected) expect(names.join()).toContain(part);
  // A kill can come between the creation of a temporary file and its `chown`.
  const isUnfinished = (name: string): boolean =>
    /preparing-|\.tmp$|\.new$/.test(name) && fs.lstatSync(inStore(name)).size === 0;
  expect(names.filter((name) => ownerOf(inStore(name)) !== OWNER && !isUnfinished(name))).toEqual([]);
}

async function killHolder(): Promise<void> {
  const holder = startApplication(`import { isMainThread, Worker } from "node:worker_threads";
    if (isMainThread) new Worker(new URL(import.meta.url));
    else { ${WRITE} console.log("open"); setInterval(() => {}, 1000); }`);
  await holder.ready;
  await killProcess(holder);
}

describe.skipIf(process.getuid?.() !== 0)("in the store of another user (skipped without root)", () => {
  beforeEach(async () => {
    await runApplication(`${WRITE} await kv.put("b", "intact"); await kv.close();`);
    execSync(`chown -R ${OWNER} data && chmod 755 .`, { cwd: folder });
  });

  test("open leaves only files of the owner, after a close and after a kill", async () => {
    const recreated = ["embedded", "cluster.json", "position", "A/table/lock.mdb", "A/table/state"];
    for (const name of recreated) fs.rmSync(inStore(name));
    await runApplication(`${WRITE} await kv.close();`);
    expectAllOwned(...recreated);
    await killHolder();
    expectAllOwned("A/lock.sock", "lock-held", "lock-thread", "shared.sock", "secret", "starts");
    await runApplication(`${AS_OWNER} ${WRITE} await kv.close();`);
  });

  test("so does up, with a new node", async () => {
    expect(await runtime(await upOnOwnPorts("--detach", "--nodes", "2"))).toMatchObject({ status: 0 });
    await soon(() =>
      expectAllOwned(
        "A/position",
        "B/format.json",
        "B/table/data.mdb",
        "control.sock",
        "control.lock",
        ".voter.lock",
        "A.log",
      ),
    );
  });

  test("so does a node that sets its files aside, in a mount point that root owns", async () => {
    fs.chownSync(inStore("A"), 0, 0);
    const node = startNode([...NODE, "--restored", "--join", `127.0.0.1:${await freePort()}`], folder);
    await node.ready;
    await killProcess(node);
    await setDamagedDataAside(inStore("A"), { id: "A" as NodeId, address: "", weight: 1, seeds: [] });
    fs.chownSync(inStore("A"), 4711, 4712);
    expectAllOwned("before-restored-1", "before-healing-1/rejoin", "before-healing-1/format.json");
  });

  test("so do verify, compact and salvage, also without format.json", async () => {
    expect(await runtime(["verify", "data"])).toMatchObject({ status: 0 });
    expectAllOwned("table/scrub");
    for (const name of fs.readdirSync(inStore("A")).filter((one) => one.startsWith("log-"))) {
      const file = inStore(`A/${name}`);
      fs.writeFileSync(file, fs.readFileSync(file, "latin1").replace("a value", "damaged"), "latin1");
    }
    fs.rmSync(inStore("A/format.json"));
    await runtime(["compact", "data", "--salvage"]);
    expectAllOwned("before-salvage", "/report", "A/format.json");

    const onOtherDisk = path.join(folder, "moved.mdb");
    fs.renameSync(inStore("A/table/data.mdb"), onOtherDisk);
    fs.symlinkSync(onOtherDisk, inStore("A/table/data.mdb"));
    expect(await runtime(["compact", "data"])).toMatchObject({ status: 0 });
    expect(ownerOf(onOtherDisk)).toBe(OWNER);
  });

  test("root changes no file that was there, and none behind a link", async () => {
    const [outside, missing] = [path.join(folder, "outside"), path.join(folder, "missing")];
    fs.writeFileSync(outside, "of root", { mode: 0o644 });
    const { mode } = fs.statSync(outside);
    fs.symlinkSync(outside, inStore("A/table/scrub.tmp"));
    fs.symlinkSync(outside, inStore("A/table/starts"));
    fs.rmSync(inStore("A/table/state"));
    fs.symlinkSync(missing, inStore("A/table/state"));
    fs.chownSync(inStore("A/table/lock.mdb"), 1, 1);
    await runApplication(`${WRITE} await kv.close();`);
    expect(fs.statSync(outside)).toMatchObject({ uid: 0, mode, size: "of root".length });
    expect(fs.existsSync(missing)).toBe(false);
    expect(ownerOf(inStore("A/table/lock.mdb"))).toBe("1:1");
  });

  test("a chown that fails is ignored, and the owner learns what to type", async () => {
    await runApplication(`${WRITE} await kv.close();`, ["setpriv", "--bounding-set=-chown"]);
    const refusal = (): Promise<string> =>
      runApplication(`${AS_OWNER} await open({ timeoutMs: 1 }).catch((error) => console.log(error.message));`);
    const remedy = `chown -R ${OWNER} ${fs.realpathSync(inStore(""))}`;
    const advice = new RegExp(`belongs to root.*\`sudo ${remedy}\``);
    expect(await refusal()).toMatch(advice);
    await killHolder();
    fs.chownSync(inStore("lock.sock"), 0, 0);
    fs.chmodSync(inStore("lock.sock"), 0o755);
    expect(await refusal()).toMatch(advice);
    execSync(remedy);
    await runApplication(`${AS_OWNER} ${WRITE} await kv.close();`);
  });

  test("up and node_server name the owner and the chown, too", async () => {
    const advice = /belongs to the user with id 4711.*`sudo chown -R 0:\d+ \S+\/data\/up`/;
    expect((await runtime(await upOnOwnPorts(), { wrapper: AS_STRANGER })).err).toMatch(advice);
    expect((await startProgram("node_server", NODE, folder, AS_STRANGER).ended).stderr).toMatch(advice);
  });
});
