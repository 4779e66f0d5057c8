// The lock's record keeps out a process on another machine or mount. Here the other side is a
// renamed record, and a mocked machine and file system.
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, expect, test, vi } from "vitest";
import { isHolderRecord, lockDataDirectory, recordedPid } from "../../../shared/process/data-lock.ts";
import { folder, listing, opened, useDataDirectories } from "../../coordinator/embedded/folders.ts";
import { soon } from "../../support/polling.ts";

const TYPES = { local: 0xef_53, shared: 0x69_69 };
const OTHER_MOUNT = "0123456789ab";

type Kind = keyof typeof TYPES;

useDataDirectories();
afterEach(() => {
  vi.restoreAllMocks();
  syncBuiltinESMExports();
});

function seeAs(kind: Kind): void {
  vi.spyOn(fs, "statfsSync").mockReturnValue({ type: TYPES[kind] } as never);
  syncBuiltinESMExports();
}

function leaveRecord(directory: string, kind: Kind, mount: string): string {
  const file = path.join(directory, `lock-held-${kind}-${mount}-4711.sock`);
  fs.writeFileSync(file, "");
  return file;
}

async function ownMount(): Promise<string> {
  const lock = await lockDataDirectory(folder);
  const mount = /lock-held-\w+-(\w+)-/.exec(fs.readdirSync(folder).join())?.[1] ?? "";
  await lock.release();
  return mount;
}

test.each([
  ["a kill on a local disk", "local", true],
  ["a reboot on a local disk", "local", false],
  ["a kill on the same mount of a shared file system", "shared", true],
] as const)("after %s, the directory is free", async (_, kind, isSameMount) => {
  seeAs(kind);
  leaveRecord(folder, kind, isSameMount ? await ownMount() : OTHER_MOUNT);
  const lock = await lockDataDirectory(folder);
  expect(recordedPid(folder)).toBe(String(process.pid));
  await lock.release();
  expect(fs.readdirSync(folder)).toEqual([]);
});

test.each([
  ["local", "shared"],
  ["shared", "local"],
  ["shared", "shared"],
] as const)("a holder on a %s file system keeps out a process on another, %s one", async (holder, own) => {
  seeAs(own);
  const file = leaveRecord(folder, holder, OTHER_MOUNT);
  const before = listing(folder);
  await expect(lockDataDirectory(folder)).rejects.toThrow(`If it has ended, delete ${file}`);
  expect(listing(folder)).toEqual(before);
  fs.rmSync(file);
  await (await lockDataDirectory(folder)).release();
});

test("a holder that appears while the lock is being taken wins", async () => {
  const locking = lockDataDirectory(folder);
  const file = leaveRecord(folder, "shared", OTHER_MOUNT);
  await expect(locking).rejects.toThrow(file);
  expect(fs.readdirSync(folder)).toEqual([path.basename(file)]);
});

test.each([false, true])("open names both files to delete (shared: %s)", async (shared) => {
  await (await opened(folder)).close();
  const files = ["up", "up/A"].map((name) => leaveRecord(path.join(folder, name), "shared", OTHER_MOUNT));
  const refusal = { code: "LOCKED", message: expect.stringContaining(`delete ${files.join(" and ")}`) };
  await expect(opened(folder, { shared, timeoutMs: 200 })).rejects.toMatchObject(refusal);
  for (const file of files) fs.rmSync(file);
  await opened(folder, { shared });
});

test("a holder stops when another process has taken its lock, but not when that is only deleted", async () => {
  const kv = await opened(folder);
  const node = path.join(folder, "up/A");
  for (const name of fs.readdirSync(node).filter(isHolderRecord)) fs.rmSync(path.join(node, name));
  await sleep(1_200);
  await kv.put("a", "1");
  leaveRecord(node, "shared", OTHER_MOUNT);
  const stopped = { code: "STORE_FAILED", message: expect.stringContaining("another process has taken") };
  await soon(() => expect(kv.put("a", "2")).rejects.toMatchObject(stopped));
});

const MACHINE = {
  boot: "first",
  host: "shop",
  id: "5d1c\n",
  type: 0x65_73_55_46,
  point: "/mnt/a\\040disk",
  source: "fuseblk /dev/sdb1",
};
type Machine = Partial<typeof MACHINE>;

function runOn(changes: Machine): void {
  const { boot, host, id, type, point, source } = { ...MACHINE, ...changes };
  vi.restoreAllMocks();
  const read = fs.readFileSync;
  const mounts = read("/proc/self/mountinfo", "utf8");
  const texts: Readonly<Record<string, string>> = {
    "/proc/sys/kernel/random/boot_id": boot,
    "/etc/machine-id": id,
    "/proc/self/mountinfo": mounts.replaceAll(/^(\S+ \S+ \S+) .*/gm, `$1 / ${point} rw shared:1 - ${source} rw`),
  };
  vi.spyOn(fs, "readFileSync").mockImplementation((file, options) => texts[String(file)] ?? read(file, options));
  vi.spyOn(fs, "statfsSync").mockReturnValue({ type } as never);
  vi.spyOn(os, "hostname").mockReturnValue(host);
  syncBuiltinESMExports();
}

async function crashOn(machine: Machine): Promise<void> {
  runOn(machine);
  const lock = await lockDataDirectory(folder);
  const names = fs.readdirSync(folder);
  await lock.release();
  for (const name of names) fs.writeFileSync(path.join(folder, name), "");
}

test("a machine takes its own directory on FUSE after kills and reboots, and no records pile up", async () => {
  for (const boot of ["first", "first", "second", "third"]) await crashOn({ boot });
  await (await lockDataDirectory(folder)).release();
  expect(fs.readdirSync(folder)).toEqual([]);
});

test.each<[string, Machine, Machine]>([
  ["another host name", {}, { host: "other" }],
  ["another machine id", {}, { id: "77aa\n" }],
  ["another mount point", {}, { point: "/mnt/other" }],
  ["another device", {}, { source: "fuseblk /dev/sdc1" }],
  ["an empty machine id", { id: "\n" }, {}],
  ["a machine id that is not set yet", { id: "uninitialized\n" }, {}],
  ["NFS", { type: TYPES.shared }, {}],
  ["sshfs", { source: "fuse.sshfs files:/srv" }, {}],
])("with %s, the record of another boot stays", async (_, both, after) => {
  await crashOn(both);
  runOn({ ...both, ...after, boot: "second" });
  await expect(lockDataDirectory(folder)).rejects.toThrow("If it has ended, delete");
});

test("a second mount at the same place is no reboot", async () => {
  await crashOn({});
  vi.spyOn(fs, "statSync").mockReturnValueOnce({ dev: -1 } as never);
  syncBuiltinESMExports();
  await expect(lockDataDirectory(folder)).rejects.toThrow("If it has ended, delete");
});

test("a reboot of this machine does not clear the record of another one", async () => {
  await crashOn({});
  const file = leaveRecord(folder, "shared", OTHER_MOUNT);
  runOn({ boot: "second" });
  await expect(lockDataDirectory(folder)).rejects.toThrow(`delete ${file}`);
});
