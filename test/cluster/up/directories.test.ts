// Clusters whose directory is copied, deleted or shared with another cluster. With real processes.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { longTest } from "../../support/long.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { serveArguments } from "../../support/processes/serve.ts";
import { allEnded, processes, runtime, upOnOwnPorts, useProjects } from "./commands.ts";

useProjects();

longTest("in a copied project, a coordinator does not become a standby of the original", async () => {
  const copy = path.join(folder, "copy");
  const node = await startProgram("node_server", ["0", "--data-dir", "data/A"], folder).ready;
  const { port } = await startProgram("runtime", await serveArguments(), folder).ready;
  expect((await runtime(["addnode", "A", String(node.port), "--connect", `127.0.0.1:${port}`])).status).toBe(0);
  fs.mkdirSync(copy);
  spawnSync("cp", ["-r", "data", "copy"], { cwd: folder });
  for (const words of [await serveArguments(), (await serveArguments()).slice(1)]) {
    const { err, status } = await runtime(words, { input: "put k v\n", cwd: copy });
    expect(err).toContain(`data is a copy: the cluster at 127.0.0.1:${port} runs with the same data`);
    expect(err).toContain(`./runtime serve --join 127.0.0.1:${port}`);
    expect(status).toBeGreaterThan(0);
  }
});

/** Repeats `rm`, as a user would, if the cluster has just written a file there. */
function deleteData(): void {
  for (const data = path.join(folder, "data"); fs.existsSync(data);) {
    try {
      fs.rmSync(data, { recursive: true });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOTEMPTY") throw error;
    }
  }
}

test("after its data is deleted, a cluster ends, and `up` starts only the new one", async () => {
  const up = await upOnOwnPorts("--detach", "--no-http", "--nodes", "1");
  expect((await runtime(up)).status).toBe(0);
  const before = processes();
  deleteData();
  expect((await runtime(up)).out).toMatch(/^Running in the background: coordinator .*, nodes A \(/);
  expect(processes().filter((pid) => before.includes(pid))).toEqual([]);
  deleteData();
  await allEnded();
});

longTest("where two clusters run in one directory, a command asks which one is meant", async () => {
  expect((await runtime(await upOnOwnPorts("--detach", "--no-http", "--nodes", "1"))).status).toBe(0);
  const node = await startProgram("node_server", ["0", "--data-dir", "data/other"], folder).ready;
  const { port } = await startProgram("runtime", await serveArguments(), folder).ready;
  const address = `127.0.0.1:${port}`;
  expect((await runtime(["addnode", "A", String(node.port), "--connect", address])).status).toBe(0);
  for (const command of [
    ["removenode", "A", "--force"],
    ["logs", "A"],
  ]) {
    const { err, status } = await runtime(command);
    expect(err).toContain(`--connect ${address} (data/cluster.json) or --connect 127.0.0.1:`);
    expect(status).toBe(2);
  }
  expect((await runtime(["logs", "A", "--connect", address])).err).toContain("there is no log file of node A");
});
