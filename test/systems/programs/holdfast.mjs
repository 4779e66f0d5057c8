// What the programs in this folder share. They run in an application that has installed Holdfast.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import path from "node:path";

export const PATIENT = { timeoutMs: 60_000 };
const PACKAGE = path.dirname(createRequire(import.meta.url).resolve("holdfast/package.json"));

/** Runs a script with Node.js. Resolves with its status and all of its output. */
export async function node(args, { input = "", ...options } = {}) {
  const child = spawn(process.execPath, args, options);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding("utf8").on("data", (text) => (output += text));
  child.stdin.on("error", () => {}).end(input);
  const [status] = await once(child, "close");
  return { status, output: output.trim() };
}

/** @param {"runtime" | "node_server"} program */
export function command(program, args, options) {
  return node([path.join(PACKAGE, program), ...args], options);
}

/** A port of this process, on which nothing answers. */
export async function deadPort() {
  const server = createServer((socket) => socket.destroy()).unref();
  await once(server.listen(0, "127.0.0.1"), "listening");
  return String(server.address().port);
}

export function report(result) {
  console.log(JSON.stringify(result));
}
