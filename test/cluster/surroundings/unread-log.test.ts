// A server whose log is not read serves requests, and stops when it is told to.
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { connect } from "node:net";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { openSession } from "../../../shared/client/connection/session.ts";
import { soon, until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { LogPipe } from "../../support/processes/log-pipe.ts";
import { type NodeProcess, programEnv, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { startCluster } from "../../support/test-cluster.ts";

const NODE_SERVER = fileURLToPath(new URL("../../../node_server", import.meta.url));
const CONTROL_S = "\u0013";
/** A frozen server accepts connections, and never answers. */
const ATTEMPT_MS = 10_000;

useOwnFolders();

function stalledPipe(): LogPipe {
  const pipe = new LogPipe(path.join(folder, "log"));
  onTestFinished(() => pipe[Symbol.dispose]());
  pipe.stall();
  return pipe;
}

/** As under systemd, standard output goes to the log, too. */
function startLogged(program: "node_server" | "runtime", line: string): NodeProcess {
  return startProgram(program, line.split(" "), folder, ["sh", "-c", 'exec "$@" >log 2>&1', "sh"]);
}

async function untilAnswered(port: number): Promise<void> {
  await soon(async () => await (await openSession(`127.0.0.1:${port}`, { timeoutMs: ATTEMPT_MS })).close());
}

async function expectCleanStop({ child }: { readonly child: ChildProcess }): Promise<void> {
  child.kill("SIGTERM");
  expect(await until("the exit", () => child.exitCode ?? child.signalCode ?? undefined)).toBe(0);
}

test.each([
  ["a node", "node_server", ""],
  ["a node with --log-file", "node_server", "--log-file /dev/stderr "],
  ["a coordinator", "runtime", "serve --no-http --port "],
] as const)("%s answers and stops while its log pipe is full", async (_who, program, options) => {
  stalledPipe();
  const port = await freePort();
  const server = startLogged(program, `${options}${port}`);
  await untilAnswered(port);
  await expectCleanStop(server);
});

test("a Redis port answers and stops while its log pipe is full", async () => {
  await using cluster = await startCluster({ nodes: 1 });
  stalledPipe();
  const port = await freePort();
  const server = startLogged("runtime", `redis --port ${port} --connect ${cluster.addresses.join()}`);
  await soon(async () => {
    await using socket = connect(port, "127.0.0.1");
    const reply = await once(socket.end("PING\r\n"), "data", { signal: AbortSignal.timeout(ATTEMPT_MS) });
    expect(String(reply)).toBe("+PONG\r\n");
  });
  await expectCleanStop(server);
});

test("a follower copies and stops while its log pipe is full", async () => {
  await using cluster = await startCluster({ nodes: 1 });
  stalledPipe();
  const follower = startLogged("runtime", `follow backup --connect ${cluster.addresses.join()}`);
  await soon(() => expect(fs.readdirSync(path.join(folder, "backup")).length).toBeGreaterThan(1));
  await expectCleanStop(follower);
});

test("the lines arrive once the pipe is read again, without a further one", async () => {
  const pipe = stalledPipe();
  const port = await freePort();
  startProgram("node_server", [String(port)], folder, pipe.wrapper);
  await untilAnswered(port);
  pipe.resume();
  await until("the first line", () => pipe.text.includes('"msg":"ready"'));
});

test("a node stops although another process has made their common pipe blocking again", async () => {
  stalledPipe();
  const shared = fs.openSync(path.join(folder, "log"), "w");
  onTestFinished(() => fs.closeSync(shared));
  const node = spawn(process.execPath, [NODE_SERVER, "0", "--data-dir", "here"], {
    cwd: folder,
    env: programEnv(),
    stdio: ["ignore", "pipe", shared],
  });
  onTestFinished(() => void node.kill("SIGKILL"));
  await soon(() => expect(String(node.stdout?.read())).toContain("listening"));
  spawnSync("true", { stdio: ["ignore", "ignore", shared] }); // Node.js gives a child blocking descriptors
  await expectCleanStop({ child: node });
});

test("a node answers while the output of its terminal is suspended", async () => {
  const port = await freePort();
  // The node starts after the terminal has received Ctrl-S, which comes before the line.
  const command = `read line; exec "${process.execPath}" "${NODE_SERVER}" ${port} >started`;
  const terminal = spawn("script", ["--quiet", "--command", command, "/dev/null"], { cwd: folder, env: programEnv() });
  onTestFinished(async () => void (terminal.kill("SIGKILL") && (await once(terminal, "close"))));
  terminal.stdin.write(`${CONTROL_S}\n`);
  await soon(() => expect(fs.readFileSync(path.join(folder, "started"), "utf8")).toContain("listening"));
  await untilAnswered(port);
});
