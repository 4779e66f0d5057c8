// The operator's tasks. Each runs the commands of deploy/README.md, and does what its text says.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect } from "vitest";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { soon } from "../../support/polling.ts";
import { blockWith } from "../services.ts";
import { copyTo, locally, type Machine, MACHINES, on, rig } from "./machines.ts";
import type { Package } from "./packages.ts";
import type { Credentials } from "./shop.ts";

/** On the operator's own computer. */
const SECRETS = os.tmpdir();
const SHUTDOWN_MS_MAX = 180_000;

/** Runs the first code block that contains this text. */
export function follow(machine: Machine, marker: string): Promise<string> {
  return on(machine, blockWith(marker));
}

export async function makeSecrets(): Promise<void> {
  await locally(SECRETS, blockWith("mkdir secrets-"));
}

export async function install(machine: Machine, { file }: Package): Promise<void> {
  await rig("up", machine);
  await copyTo(machine, path.join(SECRETS, `secrets-${machine}`));
  const steps = [
    `cp /share/${file} .`,
    linesOf("machine=db1").find((line) => line.startsWith(`machine=${machine}`)),
    blockWith("useradd").replace(/holdfast-[\d.]+tgz/, file),
  ];
  if (machine !== "app1") steps.push(blockWith("node-5001.env"));
  if (machine === "db1" || machine === "db2") steps.push(blockWith("coordinator.env"));
  await on(machine, steps.join("\n"));
}

export async function addApplication(): Promise<Credentials> {
  await follow("app1", "app add shop");
  const read = (name: string): string => fs.readFileSync(path.join(SECRETS, `secrets-app1/${name}.pem`), "utf8");
  return { token: await on("app1", "cat shop.token"), tls: { ca: read("ca"), cert: read("cert"), key: read("key") } };
}

export async function status(): Promise<StatusAnswer> {
  return JSON.parse(await on("app1", "holdfast status --json")) as StatusAnswer;
}

export async function roles(): Promise<{ readonly leader: Machine; readonly standby: Machine }> {
  const { leader } = await status();
  return leader?.address.startsWith("db1") ? { leader: "db1", standby: "db2" } : { leader: "db2", standby: "db1" };
}

/** @param beforeRestart Runs when the new package is installed, and the old processes still run. */
export async function update(machine: Machine, { file }: Package, beforeRestart: () => Promise<void>): Promise<void> {
  await on(machine, `cp /share/${file} .; mkfifo installed resume`);
  const pause = `systemctl() {
    [ "$1" != daemon-reload ] || { echo > installed; read -r < resume; }
    command systemctl "$@"
  }`;
  const meanwhile = async (): Promise<void> => {
    await on(machine, "read -r < installed");
    await beforeRestart();
    await on(machine, "echo > resume");
  };
  await Promise.all([on(machine, `${pause}\n${blockWith("try-restart")}`), meanwhile()]);
}

export async function reboot(machine: Machine): Promise<void> {
  const bootId = (): Promise<string> => on(machine, "cat /proc/sys/kernel/random/boot_id");
  const before = await bootId();
  // The shutdown can end the shell before it returns.
  await follow(machine, "systemctl reboot").catch((error: Error) => console.log(error.message));
  await soon(async () => expect(await bootId()).not.toBe(before), SHUTDOWN_MS_MAX);
  await rig("up", machine);
}

export async function changeToken(): Promise<void> {
  await locally(SECRETS, "(umask 077; openssl rand -hex 32 > new-token)");
  for (const machine of MACHINES) await copyTo(machine, path.join(SECRETS, "new-token"));
  for (const line of linesOf("old-token"))
    for (const machine of MACHINES) {
      const since = await on(machine, "date +@%s.%6N");
      await on(machine, line);
      const units = await on(machine, "systemctl show --property Id --value --state running 'holdfast-*.service'");
      for (const unit of units.split(/\s+/))
        await soon(() => on(machine, `journalctl -u ${unit} -g reloaded --since ${since}`));
    }
  await locally(SECRETS, "for folder in secrets-*; do cp new-token $folder/token; done");
}

/** A folder of the rig stands in for NFS. */
export async function mountBackups(): Promise<void> {
  await on("db3", "echo /share/backups /mnt/holdfast none bind,nofail >> /etc/fstab; mount --mkdir /mnt/holdfast");
}

/** @returns the time of the last good backup in seconds, as Prometheus gets it, or NaN */
export async function lastBackup(): Promise<number> {
  const metrics = await on("app1", "curl --fail db3.example:9100/metrics");
  const [, name = ""] = /time\(\) - (\w+)/.exec(blockWith("HoldfastBackupOld")) ?? [];
  return Number(new RegExp(`^${name} (.*)`, "m").exec(metrics)?.[1]);
}

function linesOf(marker: string): string[] {
  return blockWith(marker).trim().split("\n");
}
