// `./runtime redis` as a separate process, with a cluster of real processes.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { ask, replies, request } from "../coordinator/redis/talk.ts";
import { IMPATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { closeEverything } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { killProcess, type NodeProcess, startProgram } from "../support/processes/node-process.ts";

let cluster: ClusterProcess;
let program: NodeProcess;
let port = 0;
let http = 0;

beforeAll(async () => {
  cluster = await ClusterProcess.start({ nodes: 1 });
  [port, http] = [await freePort(), await freePort()];
  const flags = ["--port", String(port), "--http", String(http), "--connect", cluster.address];
  program = startProgram("runtime", ["redis", ...flags], cluster.folder);
  await program.ready;
});
afterAll(() => closeEverything());

async function open(at = port): Promise<Socket> {
  const socket = connect({ port: at, host: "127.0.0.1" }).setEncoding("latin1");
  await once(socket, "connect");
  return socket;
}

test("it serves commands and metrics, and neither deletes everything nor serves workers", async () => {
  expect(await ask(port, "SET a 1", "GET a", "FLUSHALL", "BRPOP jobs 0.001")).toEqual([
    "+OK",
    "1",
    "-NOPERM FLUSHALL deletes the data of all applications: start the port with --dev-commands to allow it",
    expect.stringMatching(/^-NOPERM .* --blocking-pops$/),
  ]);
  const metrics = await (await fetch(`http://127.0.0.1:${http}/metrics`)).text();
  expect(metrics).toContain('kv_redis_commands_total{command="set",outcome="ok"} 1\n');
  expect((await fetch(`http://127.0.0.1:${http}/livez`)).status).toBe(200);
});

test("a write to a frozen leader gets an error reply, and the connection stays open", async () => {
  const socket = await open();
  const { child } = cluster.coordinator;
  child.kill("SIGSTOP");
  socket.write(request("SET", "frozen", "1") + request("PING"));
  const [refused, pong] = await replies(socket, 2);
  child.kill("SIGCONT");
  // After a second of silence, the port sends no write before the leader has answered a ping.
  expect(refused).toMatch(/^-(?:UNKNOWN it may have happened: |CLUSTERDOWN .*nothing was sent)/);
  expect(pong).toBe("+PONG");
  socket.write(request("SET", "frozen", "2") + request("GET", "frozen"));
  expect(await replies(socket, 2)).toEqual(["+OK", "2"]);
  socket.destroy();
});

test("no increment counts twice while the leader is frozen and the standby takes over", async () => {
  const hasty = await ClusterProcess.start({ nodes: 1, coordinators: 2, ...IMPATIENT });
  const ownPort = await freePort();
  const own = startProgram("runtime", ["redis", "--port", String(ownPort), "--connect", hasty.address], hasty.folder);
  onTestFinished(() => Promise.all([killProcess(own), hasty.close()]).then(() => {}));
  await own.ready;
  let isOver = false;
  let acknowledged = 0;
  let unknown = 0;
  const caller = async (): Promise<void> => {
    const socket = await open(ownPort);
    while (!isOver) {
      socket.write(request("INCR", "counter"));
      const [reply] = await replies(socket, 1);
      if (typeof reply === "number") acknowledged++;
      else if (String(reply).startsWith("-UNKNOWN ")) unknown++;
    }
    socket.destroy();
  };
  const callers = Array.from({ length: 50 }, () => caller());
  await until("increments", () => acknowledged > 500);
  const { child } = hasty.coordinatorOf(await hasty.leader());
  child.kill("SIGSTOP");
  const before = acknowledged;
  await until("increments by the standby", () => acknowledged > before + 500);
  child.kill("SIGCONT");
  isOver = true;
  await Promise.all(callers);
  const [total] = await ask(ownPort, "GET counter");
  expect(Number(total)).toBeGreaterThanOrEqual(acknowledged);
  expect(Number(total)).toBeLessThanOrEqual(acknowledged + unknown);
});

test("SIGTERM ends it with status 0", async () => {
  const idle = await open();
  const { code } = await killProcess(program, "SIGTERM");
  expect(code).toBe(0);
  idle.destroy();
});
