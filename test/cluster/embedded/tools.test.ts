// The shell, `export`, `follow` and `restore` reach an embedded store through its port. They find
// it through the cluster file, without flags.
import fs from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { longTest } from "../../support/long.ts";
import { freePort } from "../../support/processes/cluster-process.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { soon } from "../../support/soon.ts";

useOwnFolders();

const PATIENT = { timeoutMs: 60_000 };

/** Repeats it: on a busy machine, a command can miss its deadline. @returns its output */
function holdfast(...args: string[]): Promise<string> {
  return soon(async () => {
    const { code, stdout, stderr } = await startProgram("runtime", args, folder).ended;
    expect(code, stderr).toBe(0);
    return stdout;
  });
}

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
