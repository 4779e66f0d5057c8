// The sample session, typed into `./runtime` beside two processes of `./node_server`.
import { spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { sampleCommands, sampleOutput } from "../coordinator/shell/sample-session.ts";
import { PATIENT_FLAGS } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { programEnv, startNode } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";
import { soon, until } from "../support/polling.ts";

const RUNTIME = path.join(import.meta.dirname, "../../runtime");

useOwnFolders();

test("real processes print the sample session word for word", async () => {
  const ports = [await freePort(), await freePort()] as const;
  await Promise.all(ports.map((port) => startNode([String(port)], folder).ready));
  const args = [RUNTIME, "--port", String(await freePort()), "--no-http", ...PATIENT_FLAGS];
  const shell = spawn(process.execPath, args, { cwd: folder, env: programEnv(), stdio: ["pipe", "pipe", "ignore"] });
  const closed = once(shell, "close");
  onTestFinished(() => void shell.kill("SIGKILL"));
  let output = "";
  shell.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  const type = async (lines: readonly string[], lastLine: RegExp): Promise<string> => {
    output = "";
    shell.stdin.write(`${lines.join("\n")}\n`);
    await until(String(lastLine), () => lastLine.test(output), 240_000);
    return output;
  };
  const commands = sampleCommands(...ports);
  const [put, exit] = [commands.indexOf("put apple 123"), commands.indexOf("exit")];

  // The shell reports a stalled node: a move says that it waits, and `show` prints `keys=?`.
  const setUp = (await type(commands.slice(0, put), /Replica set.*\n/)).replaceAll(/^Note: waiting: .*\n/gm, "");
  await soon(async () => {
    const use = await type(commands.slice(put, exit), /Distinct Keys[^]*(?:Key not found|apple ->).*\n/);
    expect(setUp + use).toBe(sampleOutput(...ports));
  });
  shell.stdin.end("exit\n");
  await closed;
});
