// Runs the commands of holdfast-backup.service and the manual's restore without systemd, on a local
// cluster. ../deploy/systemd/ runs them with it.
import { expect, test } from "vitest";
import { blockWith, deployFile } from "../deploy/services.ts";
import { Terminal } from "./terminal.ts";

const UNIT = deployFile("systemd/holdfast-backup.service");

function local(script: string): string {
  return script.replaceAll("/usr/bin/", "").replaceAll("/mnt/holdfast", "mount");
}

/** The unit's commands for these settings, for a shell. */
function commandsOf(...settings: readonly string[]): string {
  const commands = settings.map((setting) => new RegExp(`^${setting}=(.*)`, "m").exec(UNIT)?.[1] ?? "false");
  return local(commands.join("\n").replaceAll(/([%$])\1/g, "$1"));
}

test("the nightly backup does not start without a file system of its own", async () => {
  await using terminal = await Terminal.open();
  await expect(terminal.shell(`mkdir mount; ${commandsOf("ExecStartPre")}`)).rejects.toThrow(/^Mount a file system/m);
});

test("after the restore of a lost cluster, the nightly backup works again, and records its time", async () => {
  await using terminal = await Terminal.open();
  const backup = `umask 077\n${commandsOf("ExecStart", "ExecStartPost")}`;
  await terminal.shell(`mkdir mount; holdfast up --detach; holdfast put apple 123\n${backup}`);

  await terminal.shell("holdfast down; rm -r data *.prom; holdfast up --detach");
  await expect(terminal.shell(backup)).rejects.toThrow("another");
  await terminal.shell(local(blockWith("/mnt/holdfast/lost-")));
  expect(await terminal.shell("holdfast get apple")).toContain("123");

  await terminal.shell(`${backup}\nholdfast restore mount/nightly --at now --dry-run`);
  expect(await terminal.shell("stat -c %a *.prom; cat *.prom")).toMatch(/^644\n\w+_seconds \d{10}\n$/);
});
