// `./runtime up` and `down`, and how a command chooses its cluster. This part needs the usual
// ports: the nodes of `up` take them, and a command without an address tries 7401.
import { mkdirSync } from "node:fs";
import path from "node:path";
import { ask, eventually, PATIENCE_MS, shapeOf } from "../answers.ts";
import type { Library } from "../library/tracking.ts";
import { askRun, freePort, linesOf, run, type Surroundings } from "./processes.ts";
import { RedisConnection } from "./resp.ts";

const USUAL_PORT = 7401;

export async function useLocalCluster(library: Library): Promise<void> {
  // So no command can reach a cluster that is not the program's. Another test may have the port for
  // a moment, because `serve` takes it whenever it is free.
  const usual = await eventually(() =>
    library["./embedded"].open("usual", { port: USUAL_PORT, timeoutMs: PATIENCE_MS }),
  );
  await usual.put("who", "the cluster at the usual port");
  for (const folder of ["project/below", "elsewhere"]) mkdirSync(folder, { recursive: true });
  const [port, http, redis] = [freePort(), freePort(), freePort()];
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
    await useChoices(port);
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

async function useChoices(port: number): Promise<void> {
  const env = { HOLDFAST_CONNECT: `127.0.0.1:${port}` };
  const places = {
    "a local cluster": { cwd: "project/below" },
    HOLDFAST_CONNECT: { cwd: "elsewhere", env },
    "nothing else": { cwd: "elsewhere" },
    "both of them": { cwd: "project", env: { HOLDFAST_CONNECT: `127.0.0.1:${USUAL_PORT}` } },
  } satisfies Record<string, Surroundings>;
  const choices: [flags: string, place: keyof typeof places][] = [
    ["", "both of them"],
    ["--host 127.0.0.1", "a local cluster"],
    ["--host 127.0.0.1", "HOLDFAST_CONNECT"],
    ["--host 127.0.0.1", "nothing else"],
    [`--port ${USUAL_PORT}`, "HOLDFAST_CONNECT"],
    [`--join 127.0.0.1:${USUAL_PORT}`, "a local cluster"],
    [`--connect 127.0.0.1:${USUAL_PORT}`, "a local cluster"],
    [`--cluster-file ${path.resolve("project/data/up/cluster.json")}`, "nothing else"],
  ];
  for (const [flags, place] of choices)
    await ask(`the cluster of ${flags.split(" ")[0] || "no option"}, with ${place}`, () =>
      run("runtime", `get who --raw ${flags}`, places[place]),
    );
}
