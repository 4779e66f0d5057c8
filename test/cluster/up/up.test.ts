// `./runtime up --detach` leaves a cluster that serves commands, HTTP and Redis clients until `down`.
// With real processes.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { openSession } from "../../../shared/client/connection/session.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { ask } from "../../coordinator/redis/talk.ts";
import { LONG, longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { freePort, listenOn } from "../../support/ports.ts";
import { killProcess, programEnv, startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import {
  allEnded,
  argumentsOf,
  processes,
  processWith,
  RUNTIME,
  runtime,
  UP,
  upOnOwnPorts,
  useProjects,
} from "./commands.ts";

useProjects();

test("`up --detach` leaves a cluster behind that commands find, a second `up` joins and `down` ends", async () => {
  expect(await runtime(["down"])).toEqual({ out: "No cluster is running in data/up.\n", err: "", status: 0 });
  const begun = await runtime(await upOnOwnPorts("--detach", "--nodes", "2", "--http", String(await freePort())));
  expect(begun).toMatchObject({ err: expect.not.stringContaining("Error") as string, status: 0 });
  expect(begun.out).toMatch(
    /^Running in the background: coordinator 127\.0\.0\.1:\d+, nodes A \(.*\), B \(.*\)\.\nData in data\/up\. .*`\.\/runtime down`\.\n$/,
  );
  const nodes = processes()
    .map(argumentsOf)
    .filter((words) => words.includes("--data-dir"));
  const metricsPorts = nodes.map((words) => words[words.indexOf("--http") + 1]);
  expect(metricsPorts).toHaveLength(2);
  for (const port of metricsPorts)
    expect(await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).toContain("kv_storage_member 1");
  expect((await runtime(["put", "apple", "123"])).status).toBe(0);
  // More than a pipe holds: it has to leave the process before it exits.
  const big = "0123456789abcdef".repeat(50_000);
  expect((await runtime(["import", "-"], { input: `${JSON.stringify({ key: "big", value: big })}\n` })).status).toBe(0);
  expect((await runtime(["get", "big", "--raw"])).out === big).toBe(true);
  const again = await runtime(["up", "--detach", "--nodes", "1"]);
  expect(again.out).toMatch(/^Already running: /);
  expect(again.err).toContain("To use --nodes 1, first ./runtime down.");
  // The second is the default, but not what this cluster has.
  const tuning = "--max-value 99 --election-timeout 1000 --replace-after 7 --read-cache 0";
  const tuned = await runtime(["up", "--detach", ...tuning.split(" ")]);
  expect(tuned.err).toContain(`To use ${tuning}, first ./runtime down.`);
  expect(tuned.err).toMatch(/does not remember these values:\n {2}--election-timeout 60000\n$/);
  const same = await runtime([...UP, "--detach", "--max-value", String(VALUE_BYTES_MAX_DEFAULT)]);
  expect(same).toMatchObject({ err: "", status: 0 });
  const [, address = "", ownPort = ""] = /coordinator ([\d.]+:(\d+))/.exec(begun.out) ?? [];
  const asJson = await runtime(["up", "--detach", "--json", "--port", ownPort, "--no-http"]);
  expect.soft(asJson.err).toMatch(/ To use --no-http, first/);
  expect(JSON.parse(asJson.out)).toMatchObject({
    status: "ok",
    started: false,
    address,
    nodes: [{ id: "A" }, { id: "B" }],
  });
  expect(await runtime(["up"], { input: "get apple\n" })).toMatchObject({ out: "apple -> 123\n", status: 0 });
  if (process.platform === "linux") {
    const atTerminal = ["-qec", `"${process.execPath}" "${RUNTIME}" --no-http --port ${await freePort()}`, "/dev/null"];
    const { stdout } = spawnSync("script", atTerminal, {
      cwd: folder,
      input: "exit\n",
      encoding: "utf8",
      env: programEnv(),
    });
    expect(stdout).toContain("The one that runs here already: ./runtime shell");
  }
  expect((await runtime(["get", "apple", "--json"])).out).toContain('"value":"123"'); // the shell that left took nothing with it
  const [, node = ""] = /A \((.*?)\)/.exec(begun.out) ?? [];
  expect((await runtime(["repair", "--connect", node])).status).toBe(0); // any node will do to begin with
  expect((await runtime(["stats", "--connect", node])).out).toContain("Nodes: 2\n");
  const session = await openSession(address, PATIENT);
  const { http } = session.hello;
  await session.close();
  const added = await fetch(`http://${http}/console/nodes`, { method: "POST" }); // the console's button
  expect(await added.json()).toEqual({ id: "C" });
  const third = `127.0.0.1:${Number(node.split(":")[1]) + 2}`; // it follows --node-port, too
  expect((await runtime(["down"])).out).toMatch(
    new RegExp(String.raw`^Stopped: coordinator 127\.0\.0\.1:\d+, nodes A \(.*\), B \(.*\), C \(${third}\)\.\n$`),
  );
  await allEnded();
  expect(await runtime(["get", "apple"])).toMatchObject({ status: 3 });
});

test("the HTTP port serves every request through handovers, and applies none twice", async () => {
  const port = await freePort();
  const up = await upOnOwnPorts("--detach", "--nodes", "1", "--http", String(port));
  expect((await runtime(up)).status).toBe(0);
  const call = async (method: string, target: string): Promise<Partial<StatusAnswer>> => {
    const answer = await fetch(`http://127.0.0.1:${port}${target}`, { method, redirect: "manual" });
    const body = (await answer.json()) as object;
    expect(answer.status, `${target}: ${JSON.stringify(body)}`).toBe(200);
    return body;
  };
  let increments = 0;
  let isDone = false;
  const writers = Array.from({ length: 4 }, async () => {
    for (; !isDone; increments++) await call("POST", "/keys/count/increment?timeoutMs=60000");
  });
  const handOver = async (): Promise<void> => {
    for (let handovers = 0; handovers < (LONG ? 5 : 3); handovers++) {
      await until("a standby", async () => (await call("GET", "/admin/status")).standbys?.length === 1);
      await call("POST", "/admin/stepdown");
      const before = increments;
      await until("more increments", () => increments > before + 20);
    }
  };
  await Promise.all([...writers, handOver().finally(() => (isDone = true))]);
  expect(await call("GET", "/keys/count?timeoutMs=60000")).toMatchObject({ value: String(increments) });
});

test("`up --redis` serves Redis clients, with the same token and options, until the cluster ends", async () => {
  const port = await freePort();
  const taken = await listenOn(port);
  fs.writeFileSync(path.join(folder, "token"), "token-0123456789abcdef");
  const options = ["--detach", "--no-http", "--nodes", "1", "--token-file", "token", "--blocking-pops"];
  const words = [...(await upOnOwnPorts(...options)), "--redis"];
  const refused = await runtime([...words, String(port)]);
  expect(refused.err).toMatch(/^runtime: the Redis port did not start: .* in use; .*\.\/runtime up --redis \d+\n$/);
  expect(refused.status).toBe(1);
  await taken?.[Symbol.asyncDispose]();
  expect((await runtime(["get", "a", "--connect", String(port)])).err).toBe(
    `Error: connection refused at 127.0.0.1:${port}; the usual port is 7401\n`,
  );
  const { out } = await runtime([...words, String(port)]);
  expect(out).toContain(`\nRedis port: redis-cli -p ${port} --askpass\n`);
  expect(out).toContain("To open a shell: `./runtime up --token-file token`.");
  expect(await ask(port, "GET a", "AUTH token-0123456789abcdef", "SET a 1")).toEqual([
    "-NOAUTH Authentication required.",
    "+OK",
    "+OK",
  ]);
  expect(await runtime(["get", "a"])).toMatchObject({
    err: expect.stringMatching(/^Error: this cluster requires a token; use --token-file [^;]*\n$/) as string,
    status: 3,
  });
  process.kill(await until("the Redis port", () => processWith("redis")), "SIGKILL");
  expect(await runtime([...words, String(port)])).toMatchObject({ err: "", status: 0 }); // during the port's restart
  const asked = (at: number): Promise<unknown> => ask(at, "AUTH token-0123456789abcdef", "GET a", "BLPOP b 0.001");
  expect(await until("the port again", () => asked(port).catch(() => undefined))).toEqual(["+OK", "1", null]);
  const other = await freePort();
  const { err } = await runtime([...words, String(other)]);
  const [, command = ""] = /, with Redis port \d+; .* type \S+runtime (redis .*)\n$/.exec(err) ?? [];
  const byHand = startProgram("runtime", command.split(" "), folder);
  await byHand.ready;
  expect(await asked(other)).toEqual(["+OK", "1", null]);
  await killProcess(byHand, "SIGTERM");
  expect((await runtime(["down"])).out).toMatch(/^Stopped: /);
  await allEnded();
});

longTest("a node that was removed stays out of the next `up`, its data untouched", async () => {
  const first = await runtime(await upOnOwnPorts("--no-http", "--nodes", "2"), {
    input: "put apple 123\nremovenode B\nexit\n",
  });
  expect(first.out).toContain("Node removed: B");
  const second = await runtime([...UP, "--no-http"], { input: "show\nget apple\nexit\n" });
  expect(second.out).toMatch(/^Active Nodes:\n {2}A \(127\.0\.0\.1:\d+, keys=1\)\napple -> 123\n$/);
  expect(fs.existsSync(path.join(folder, "data/up/B/format.json"))).toBe(true);
});
