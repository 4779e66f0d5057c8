// Reports what each command that starts a server says, and which files it leaves behind.
import { mkdirSync, readdirSync } from "node:fs";
import { command, deadPort, report } from "./holdfast.mjs";

const port = await deadPort();
const PORTS = ["--port", port, "--no-http"];
const NOWHERE = ["--connect", port];
const COMMANDS = [
  PORTS,
  ["up", ...PORTS],
  ["serve", ...PORTS],
  ["demo"],
  ["redis", "--port", port, ...NOWHERE],
  ["follow", "to", ...NOWHERE],
];
const cwd = "servers";
mkdirSync(cwd);
const results = await Promise.all([
  command("node_server", [port], { cwd }),
  ...COMMANDS.map((words) => command("runtime", words, { cwd })),
]);
report({ results, left: readdirSync(cwd) });
