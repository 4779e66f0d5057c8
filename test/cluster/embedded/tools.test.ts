// The shell, `export`, `follow` and `restore` reach an embedded store through its port. They find
// it through the cluster file, without flags.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";

useOwnFolders();

/** @returns its output */
async function holdfast(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await startProgram("runtime", args, folder).ended;
  expect(code, stderr).toBe(0);
  return stdout;
}

test("the shell's commands work on a store, and show nothing that only a cluster has", async () => {
  await using kv = await open(path.join(folder, "data"), { ...PATIENT, port: await freePort() });
  await kv.put("a", "1");
  const run = async (commands: readonly string[]): Promise<{ readonly stdout: string; readonly stderr: string }> => {
    fs.writeFileSync(path.join(folder, "script"), commands.join("\n"));
    return await startProgram("runtime", ["shell"], folder, ["sh", "-c", 'exec "$0" "$@" < script']).ended;
  };
  const views = ["show", "stats", "status", "status A", "nodes", "ring", "where a", "clients", "switch", "ops"];
  const { stdout, stderr } = await run(["stream add chat hello", "stream read chat --no-wait", ...views]);
  expect(stdout + stderr).not.toContain("Error");
  expect(stdout).toMatch(/^\d+ "hello"$/m);
  expect(stdout).toMatch(/^Store +open in an application .*\nCopies +1 of each key; every slot has them$/m);
  expect(stdout).not.toMatch(/embedded\.invalid|standby|under-replicated|wanted|█/i);
  const refused = await run(["setreplica 2", "removenode A", "switch A"]);
  expect(refused.stderr.match(/^Error: an embedded store has one/gm)).toHaveLength(3);
});

longTest("export reads the keys of a running application", async () => {
  await using kv = await open(path.join(folder, "data"), { ...PATIENT, port: await freePort() });
  await kv.put("greeting", "hello");
  expect(await holdfast("export", "-")).toMatch(/"greeting".*"hello"/);
});

longTest("the shell shows it, follow backs it up, and restore undoes a delete", async () => {
  const first = await open(path.join(folder, "data"), PATIENT);
  const { stderr } = await startProgram("runtime", ["get", "a"], folder).ended;
  expect(stderr.replaceAll(/\s+/g, " ")).toContain("is embedded in an application");
  await using kv = await open(path.join(folder, "data"), { ...PATIENT, port: await freePort() });
  await first.close();
  await holdfast("put", "a", "1");
  expect(await holdfast("status")).toContain("A");
  const follower = startProgram("runtime", ["follow", "backups"], folder);
  await soon(() => expect(fs.readdirSync(path.join(folder, "backups"))).not.toEqual([]));
  await holdfast("restore", "backups", "--at", "now", "--dry-run");
  await killProcess(follower, "SIGTERM");
  await kv.delete("a");
  await holdfast("restore", "backups", "--at", "now", "--if-absent");
  expect((await kv.get("a"))?.text()).toBe("1");
});
