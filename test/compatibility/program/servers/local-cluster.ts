// `./runtime up` and `down`, and how a command chooses its cluster. It takes none of the usual ports
// of 127.0.0.1, so it can run beside other tests.
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { ask, eventually, PATIENCE_MS, shapeOf } from "../answers.ts";
import type { Library } from "../library/tracking.ts";
import { askRun, freePort, linesOf, run, start, type Surroundings } from "./processes.ts";
import { RedisConnection } from "./resp.ts";

const USUAL_PORT = 7401;
/** A resolver that knows no name, and asks no server. */
const NO_NAMES = `require("node:dns").promises.lookup = async (name) => {
  throw Object.assign(new Error(name), { code: "ENOTFOUND" });
};`;

export async function useLocalCluster(library: Library): Promise<void> {
  const [port, http, redis] = [freePort(), freePort(), freePort()];
  // A command without a port tries the usual one. No other test has this address of loopback.
  const host = `127.74.${port >> 8}.${port & 255}`;
  const usual = await library["./embedded"].open("usual", { host, port: USUAL_PORT, timeoutMs: PATIENCE_MS });
  await usual.put("who", "the cluster at the usual port");
  for (const folder of ["project/below", "project/data/up", "elsewhere"]) mkdirSync(folder, { recursive: true });
  // Every release takes the ports that it finds here.
  writeFileSync("project/data/up/ports.json", JSON.stringify({ "node A": { port: freePort(), http: freePort() } }));
  const project = { cwd: "project" };
  try {
    const options = `--port ${port} --http ${http} --redis ${redis} --database-0-for 3 --max-value 2048`;
    await ask("runtime up", async () => {
      const { status, output } = await run("runtime", `up --nodes 1 --detach --json ${options}`, project);
      return [status, shapeOf(linesOf(output).filter((line) => typeof line === "object"))];
    });
    await ask("runtime up with --redis, --database-0-for and --max-value", async () => {
      const connection = await eventually(() => RedisConnection.open(redis));
      const lines = ["SELECT 3", "SET who project", `SET large ${"x".repeat(2_049)}`];
      const replies = [];
      for (const line of lines) replies.push(await connection.call(line));
      connection.close();
      return replies;
    });
    await useChoices(port, host);
    await ask("connect without an address", async () => {
      process.chdir("project");
      const kv = await library["."].connect({ timeoutMs: PATIENCE_MS }).finally(() => process.chdir(".."));
      return [(await kv.get("who"))?.text(), await kv.close()];
    });
    await askRun("runtime", "up --as-copy --detach", project);
  } finally {
    await askRun("runtime", "down", project);
  }
  await ask("runtime down without a cluster", async () => (await run("runtime", "down", { cwd: "elsewhere" })).status);
  await usual.close();
}

async function useChoices(port: number, usualHost: string): Promise<void> {
  const env = { HOLDFAST_CONNECT: `127.0.0.1:${port}` };
  const otherEnv = { HOLDFAST_CONNECT: `${usualHost}:${USUAL_PORT}` };
  const places = {
    "a local cluster": { cwd: "project/below" },
    HOLDFAST_CONNECT: { cwd: "elsewhere", env },
    "HOLDFAST_CONNECT of the other": { cwd: "elsewhere", env: otherEnv },
    "nothing else": { cwd: "elsewhere" },
    "both of them": { cwd: "project", env: otherEnv },
  } satisfies Record<string, Surroundings>;
  const choices: [flags: string, place: keyof typeof places][] = [
    ["", "both of them"],
    [`--host ${usualHost}`, "a local cluster"],
    [`--host ${usualHost}`, "HOLDFAST_CONNECT"],
    [`--host ${usualHost}`, "nothing else"],
    [`--port ${port}`, "HOLDFAST_CONNECT of the other"],
    [`--join ${usualHost}:${USUAL_PORT}`, "a local cluster"],
    [`--connect ${usualHost}:${USUAL_PORT}`, "a local cluster"],
    [`--cluster-file ${path.resolve("project/data/up/cluster.json")}`, "nothing else"],
  ];
  for (const [flags, place] of choices)
    await ask(`the cluster of ${flags.split(" ")[0] || "no option"}, with ${place}`, () =>
      run("runtime", `get who --raw ${flags}`, places[place]),
    );
  writeFileSync("elsewhere/no-names.cjs", NO_NAMES);
  const withoutNames = { cwd: "elsewhere", env: { ...env, NODE_OPTIONS: "--require ./no-names.cjs" } };
  for (const [whose, host] of Object.entries({ this: usualHost, another: "staging.invalid" }))
    await ask(
      `a write with --host of ${whose} machine`,
      () => start("runtime", `put x 1 --host ${host}`, withoutNames).ended,
    );
}
