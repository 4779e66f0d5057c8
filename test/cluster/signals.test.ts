// Signals as real hosts send them: a hang-up under `nohup`, and a Ctrl-C that npm passes on again.
import fs from "node:fs";
import path from "node:path";
import { expect, test, vi } from "vitest";
import { runLines } from "../coordinator/shell/run-shell.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { killProcess, RawLink, startNode, startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

useOwnFolders();

const inShell = (command: string): string[] => ["sh", "-c", `exec ${command} "$@" >>nohup.out 2>&1`, "sh"];
const output = (): string => fs.readFileSync(path.join(folder, "nohup.out"), "utf8");

test.each([
  ["node_server", "in a terminal", "nohup 0>/dev/null", []],
  ["runtime", "from bash", "env _=/usr/bin/nohup nohup", ["serve", "--no-http", "--port"]],
] as const)("under nohup, %s outlives a hang-up, if it was started %s", async (program, _how, command, args) => {
  const port = await freePort();
  const started = startProgram(program, [...args, String(port)], folder, inShell(command));
  await soon(() => expect(output()).toContain(" listening on "));
  started.child.kill("SIGHUP");
  const link = new RawLink(port);
  expect(await link.ask({ id: 1, op: "hello", versions: [2, 2] })).toMatchObject({ id: 1 });
  link.close();
  expect(output()).not.toContain("stopping");
  expect(await killProcess(started, "SIGTERM")).toMatchObject({ code: 0 });
});

test("the unreadable input of nohup is an empty script for `up`, and an error for a shell", async () => {
  const unreadable = (): fs.ReadStream => fs.createReadStream("", { fd: fs.openSync("/dev/null", "w") });
  const scriptEnded = vi.fn<() => Promise<void>>(async () => {});
  expect(await runLines([], { input: unreadable(), scriptEnded })).toMatchObject({ status: 0, errors: "" });
  expect(scriptEnded).toHaveBeenCalledOnce();
  await expect(runLines([], { input: unreadable() })).rejects.toThrow("EBADF");
});

test("without nohup, a hang-up stops a program that writes to a file", async () => {
  const started = startProgram("node_server", ["0", "--data-dir", "here"], folder, inShell("env -u _ </dev/null"));
  await soon(() => expect(output()).toContain(" listening on "));
  expect(await killProcess(started, "SIGHUP")).toMatchObject({ code: 0 });
});

test("a hang-up stops a program whose output another one reads", async () => {
  const node = startNode(["0", "--data-dir", "here"], folder);
  await node.ready;
  expect(await killProcess(node, "SIGHUP")).toMatchObject({ code: 0 });
});

test("two signals that arrive together are one request to stop", async () => {
  const node = startNode(["0", "--data-dir", "here"], folder);
  await node.ready;
  for (const signal of ["SIGSTOP", "SIGINT", "SIGTERM"] as const) node.child.kill(signal);
  expect(await killProcess(node, "SIGCONT")).toMatchObject({ code: 0 });
});

test.each([
  ["node_server", ["0", "--data-dir", "here"]],
  ["runtime", ["serve", "--no-http", "--port", "0"]],
] as const)("as process 1 of a container, %s heeds a SIGTERM during its start", async (program, args) => {
  // It holds the start up where the program is loaded, and signals itself.
  const hook = `export async function load(url, context, next) {
    if (!url.endsWith("/main.js")) return next(url, context);
    process.kill(process.pid, "SIGTERM");
    await new Promise((resolve) => setTimeout(resolve, 30_000));
    return next(url, context);
  }`;
  fs.writeFileSync(path.join(folder, "hook.mjs"), hook);
  const container = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"];
  const started = startProgram(program, args, folder, [
    ...container,
    "env",
    "NODE_OPTIONS=--no-warnings --loader ./hook.mjs",
  ]);
  expect(await started.ended).toMatchObject({ code: 143, stdout: "" });
});
