// `./runtime up` starts a whole cluster, and no process outlives it. With real processes.
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { freePorts } from "../../coordinator/cli/up/local-ports.ts";
import { connect } from "../../shared/client/client.ts";
import { openSession } from "../../shared/client/connection/session.ts";
import type { NodeStatus, StatusAnswer } from "../../shared/protocol/client-messages.ts";
import { ask } from "../coordinator/redis/talk.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { killNodes, killProcess, startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";
import { useUsualPorts } from "../support/processes/usual-ports.ts";
import { LONG, longTest } from "../support/long.ts";

const RUNTIME = fileURLToPath(new URL("../../runtime", import.meta.url));
const LIMIT_MS = 60_000;
const SERVING = /^runtime listening on (127\.0\.0\.1:\d+) http=off role=leader$/;

useUsualPorts();
useOwnFolders();
afterEach(async () => {
  await killNodes();
  if (processes().length > 0) runtime(["down"]); // one left in the background by a test that failed
  await until("the end of every process", () => processes().length === 0);
});

/** Runs the command to its end. @param cwd Default: the folder of this test. */
function runtime(
  args: readonly string[],
  input = "",
  cwd = folder,
  env: Readonly<Record<string, string>> = {},
): { out: string; err: string; status: number | null } {
  const { stdout, stderr, status } = spawnSync(process.execPath, [RUNTIME, ...args], {
    cwd,
    input,
    encoding: "utf8",
    timeout: LIMIT_MS,
    env: { ...process.env, ...env, HOLDFAST_SKIP_BUILD: "1" },
  });
  return { out: stdout, err: stderr, status };
}

/** Pids of everything that runs in the folder of this test, or below. */
function processes(): number[] {
  if (!fs.existsSync("/proc/self/cwd")) return []; // seen on Linux only
  const pids = fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name));
  return pids.filter((pid) => directoryOf(pid)?.startsWith(folder)).map(Number);
}

function directoryOf(pid: string): string | undefined {
  try {
    return fs.readlinkSync(`/proc/${pid}/cwd`);
  } catch {
    return undefined; // gone meanwhile, or another user's
  }
}

test("C1: `up` starts three nodes and runs its standard input; again, it finds the same cluster and data", async () => {
  const first = runtime(["up"], "put apple 123\nput pear 456 all\nshow\nlogs --lines 5\nlogs B\nexit\n");
  expect(first.out).toContain('[A] PUT apple = 123 -> {"status":"ok"}');
  expect(first.out).toMatch(/ {2}C \(127\.0\.0\.1:\d+, keys=2\)/);
  expect(first.out).toMatch(/data\/up\/logs\/coordinator\.log\n[^]* info .*addnode C/);
  expect(first.out).toMatch(/data\/up\/logs\/B\.log\n[^]* info {2}ready id=B /);
  expect(first.status).toBe(0);
  // Meanwhile, another program has taken the ports: the nodes move, and the whole cluster knows.
  const addresses = [...first.out.matchAll(/ {2}[ABC] \((\S+),/g)].map(([, found = ""]) => found);
  const others = addresses.map((taken) => createServer().listen(Number(taken.split(":")[1]), "127.0.0.1"));
  await Promise.all(others.map((server) => once(server, "listening").catch(() => {}))); // or a third one has
  const second = runtime(["up"], "get apple\nget pear\nget plum\nnodes\nexit\n");
  expect(second.out.split("\n").slice(0, 3)).toEqual(["apple -> 123", "pear -> 456", "Key not found: plum"]);
  expect(second.status).toBe(1);
  expect(second.err.match(/^Port \d+ is in use, so node [ABC] uses \d+\.$/gm)).toHaveLength(3);
  const moved = [...second.out.matchAll(/^[ABC] +(\S+) +up /gm)].map(([, found]) => found);
  expect(moved).toHaveLength(3);
  const clusterFile = fs.readFileSync(path.join(folder, "data/up/cluster.json"), "utf8");
  expect((JSON.parse(clusterFile) as { readonly addresses: string[] }).addresses).toEqual(
    expect.arrayContaining(moved),
  );
  for (const server of others) server.close();
  fs.rmSync(path.join(folder, "data/up/B"), { recursive: true });
  const third = runtime(["up"], "nodes\nexit\n");
  expect(third.err).toMatch(/^The data of node B is missing: .* --id B .* removenode B$/m);
  expect(third.out).toMatch(/^C +127\.0\.0\.1:5\d03 +up /m); // its port is its own, and not the next
  expect(third.out).not.toMatch(/^B .* up /m);
});

test.each([
  ["--version", 0, /^\d+\.\d+\.\d+\n$/],
  ["--help", 0, /^Usage: runtime \[command\] \[options\]\n\nCommands:\n[^]* {2}--port <port>/],
  ["up --help", 0, /^Usage: runtime up \[options\]\n[^]* {2}--nodes <count>/],
  ["redis --help", 0, / {2}--port <port> +port for Redis clients \(default: 6379\)\n/],
  ["get --help", 0, /^get <key> \[one\|quorum\|all\] \[--raw\]\n/],
  ["up foo", 2, /^runtime: up does not take foo; see \.\/runtime up --help\n$/],
  ["up --nodes x", 2, /\nSee \.\/runtime up --help\.\n$/],
  ["put a --keep 5m", 2, /^runtime: warning: --keep is not an option of this command\nError: /],
  ["dwon", 2, /^runtime: unknown command: dwon; did you mean down\?\n$/],
  ["put a -- --b c", 2, /^Error: c is not a consistency level /],
])("`runtime %s` ends with %i and says what fits it", (line, expected, words) => {
  const { out, err, status } = runtime(line.split(" "));
  expect(status === 0 ? out : err).toMatch(words);
  for (const text of out.split("\n")) expect(text.length, text).toBeLessThanOrEqual(80);
  expect(status).toBe(expected);
});

test("an argument that is not UTF-8 is refused, and U+FFFD is not", () => {
  const run = (bytes: string) =>
    spawnSync("sh", ["-c", `"$0" "$1" --version "$(printf '${bytes}')"`, process.execPath, RUNTIME], {
      encoding: "utf8",
    });
  const refusal = { status: 2, stderr: expect.stringContaining("an argument is not UTF-8") };
  expect(run("caf\\351")).toMatchObject(process.platform === "linux" ? refusal : { status: 0 });
  expect(run("caf\\357\\277\\275").status).toBe(0);
});

test("the HTTP port serves every request through handovers, and applies none twice", async () => {
  const url = `http://127.0.0.1:${await freePort()}`;
  const ports = ["--port", String(await freePort()), "--http", new URL(url).port];
  expect(runtime(["up", "--detach", "--nodes", "1", ...ports]).status).toBe(0);
  const call = async (method: string, target: string) => {
    const answer = await fetch(`${url}${target}`, { method, redirect: "manual" });
    return { code: answer.status, body: (await answer.json()) as { readonly value: string } };
  };
  const codes: number[] = [];
  let isDone = false;
  const writers = Array.from({ length: 4 }, async () => {
    while (!isDone) codes.push((await call("POST", "/keys/count/increment?timeoutMs=60000")).code);
  });
  for (let handovers = 0; handovers < (LONG ? 5 : 3); handovers++) {
    await expect.poll(async () => (await call("POST", "/admin/stepdown")).code).toBe(200);
    const before = codes.length;
    await expect.poll(() => codes.length).toBeGreaterThan(before + 20);
  }
  isDone = true;
  await Promise.all(writers);
  // On a busy machine, a write can outlast the handover. Then its outcome is unknown.
  expect(codes.filter((code) => code !== 200 && code !== 504)).toEqual([]);
  const count = Number((await call("GET", "/keys/count?timeoutMs=60000")).body.value);
  expect(count).toBeGreaterThanOrEqual(codes.filter((code) => code === 200).length);
  expect(count).toBeLessThanOrEqual(codes.length);
});

longTest("a node that was removed stays out of the next `up`, its data untouched", () => {
  const first = runtime(["up", "--no-http", "--nodes", "2"], "put apple 123\nremovenode B\nexit\n");
  expect(first.out).toContain("Node removed: B");
  const second = runtime(["up", "--no-http"], "show\nget apple\nexit\n");
  expect(second.out).toMatch(/^Active Nodes:\n {2}A \(127\.0\.0\.1:\d+, keys=1\)\napple -> 123\n$/);
  expect(fs.existsSync(path.join(folder, "data/up/B/format.json"))).toBe(true);
});

test("`up --detach` leaves a cluster behind that commands find, a second `up` joins and `down` ends", async () => {
  expect(runtime(["down"])).toEqual({ out: "No cluster is running in data/up.\n", err: "", status: 0 });
  const begun = runtime(["up", "--detach", "--nodes", "2"]);
  expect(begun).toMatchObject({ err: expect.not.stringContaining("Error") as string, status: 0 });
  expect(begun.out).toMatch(
    /^Running in the background: coordinator 127\.0\.0\.1:\d+, nodes A \(.*\), B \(.*\)\.\nData in data\/up\. .*`\.\/runtime down`\.\n$/,
  );
  const flags = processes().map((pid) => fs.readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0"));
  const metricsPorts = flags.flatMap((words) => (words.includes("--http") ? words[words.indexOf("--http") + 1] : []));
  expect(metricsPorts).toHaveLength(2);
  for (const port of metricsPorts)
    expect(await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).toContain("kv_storage_member 1");
  expect(runtime(["put", "apple", "123"]).status).toBe(0);
  // More than a pipe holds: it has to leave the process before it exits.
  const big = "0123456789abcdef".repeat(50_000);
  expect(runtime(["import", "-"], `${JSON.stringify({ key: "big", value: big })}\n`).status).toBe(0);
  expect(runtime(["get", "big", "--raw"]).out === big).toBe(true);
  const again = runtime(["up", "--detach", "--nodes", "5"]);
  expect(again.out).toMatch(/^Already running: /);
  expect(again.err).toContain("To use --nodes 5, first ./runtime down.");
  expect(runtime(["up"], "get apple\n")).toMatchObject({ out: "apple -> 123\n", status: 0 });
  if (process.platform === "linux") {
    const atTerminal = ["-qec", `"${process.execPath}" "${RUNTIME}" --no-http`, "/dev/null"];
    const { stdout } = spawnSync("script", atTerminal, { cwd: folder, input: "exit\n", encoding: "utf8" });
    expect(stdout).toContain("The one that runs here already: ./runtime shell");
  }
  expect(runtime(["get", "apple", "--json"]).out).toContain('"value":"123"'); // the shell that left took nothing with it
  const [, node = ""] = /A \((.*?)\)/.exec(begun.out) ?? [];
  expect(runtime(["repair", "--connect", node]).status).toBe(0); // any node will do to begin with
  expect(runtime(["stats", "--connect", node]).out).toContain("Nodes: 2\n");
  const session = await openSession(/coordinator ([\d.:]+)/.exec(begun.out)?.[1] ?? "");
  const { http } = session.hello;
  await session.close();
  const added = await fetch(`http://${http}/console/nodes`, { method: "POST" }); // the console's button
  expect(await added.json()).toEqual({ id: "C" });
  expect(runtime(["down"]).out).toMatch(
    /^Stopped: coordinator 127\.0\.0\.1:\d+, nodes A \(.*\), B \(.*\), C \(.*\)\.\n$/,
  );
  await until("the end of every process", () => processes().length === 0);
  expect(runtime(["get", "apple"])).toMatchObject({ status: 3 });
});

test("`up --redis` serves Redis clients, with the same token, until the cluster ends", async () => {
  const taken = createServer().listen(0, "127.0.0.1");
  await once(taken, "listening");
  const { port } = taken.address() as AddressInfo;
  fs.writeFileSync(path.join(folder, "token"), "token-0123456789abcdef");
  const words = ["up", "--detach", "--no-http", "--nodes", "1", "--token-file", "token", "--redis"];
  const refused = runtime([...words, String(port)]);
  expect(refused.err).toMatch(/^runtime: the Redis port did not start: .* in use; .*\.\/runtime up --redis \d+\n$/);
  expect(refused.status).toBe(1);
  taken.close();
  await once(taken, "close");
  expect(runtime(["get", "a", "--connect", String(port)]).err).toBe(
    `Error: connection refused at 127.0.0.1:${port}; the usual port is 7401\n`,
  );
  const { out } = runtime([...words, String(port)]);
  expect(out).toContain(`\nRedis port: redis-cli -p ${port} --askpass\n`);
  expect(out).toContain("To open a shell: `./runtime up --token-file token`.");
  expect(await ask(port, "GET a", "AUTH token-0123456789abcdef", "SET a 1")).toEqual([
    "-NOAUTH Authentication required.",
    "+OK",
    "+OK",
  ]);
  expect(runtime(["get", "a"])).toMatchObject({
    err: expect.stringMatching(/^Error: this cluster requires a token; use --token-file [^;]*\n$/) as string,
    status: 3,
  });
  const victim = processes().find((pid) => fs.readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("\0redis\0"));
  process.kill(victim ?? 0, "SIGKILL");
  expect(runtime([...words, String(port)])).toMatchObject({ err: "", status: 0 }); // during the port's restart
  const asked = (at: number): Promise<unknown> => ask(at, "AUTH token-0123456789abcdef", "GET a");
  expect(await until("the port again", () => asked(port).catch(() => undefined))).toEqual(["+OK", "1"]);
  const [other = 0] = await freePorts(port + 1, 1);
  const { err } = runtime([...words, String(other)]);
  const [, command = ""] = /, with Redis port \d+; .* type \S+runtime (redis .*)\n$/.exec(err) ?? [];
  const byHand = startProgram("runtime", command.split(" "), folder);
  await byHand.ready;
  expect(await asked(other)).toEqual(["+OK", "1"]);
  await killProcess(byHand, "SIGTERM");
  expect(runtime(["down"]).out).toMatch(/^Stopped: /);
  await until("the end of every process", () => processes().length === 0);
});

test("in a folder that cannot hold sockets, as under WSL, `up` says where to go", () => {
  const hook = path.join(folder, "no-sockets.mjs");
  fs.writeFileSync(
    hook,
    `import { Server } from "node:net";
     const { listen } = Server.prototype;
     Server.prototype.listen = function (where, ...rest) {
       if (typeof where.path !== "string" || where.path.startsWith("\\0")) return listen.call(this, where, ...rest);
       setImmediate(() => this.emit("error", Object.assign(new Error("listen ENOTSUP"), { code: "ENOTSUP", syscall: "listen" })));
       return this;
     };`,
  );
  const env = { NODE_OPTIONS: `--import=${hook}` };
  for (const words of [["up"], ["up", "--detach"]]) {
    const { err, status } = runtime(words, "", folder, env);
    expect(err).toMatch(
      /^runtime: data\/up\/control\.lock is in a folder that cannot hold a database, such as a Windows folder under WSL/,
    );
    expect(status).toBe(1);
  }
});

longTest("three projects can start their clusters at the same moment", async () => {
  const clusters = ["one", "two", "three"].map((name) => {
    fs.mkdirSync(path.join(folder, name));
    return startProgram("runtime", ["up", "--no-http", "--nodes", "1"], path.join(folder, name));
  });
  const lines = await Promise.all(clusters.map(async ({ ready }) => (await ready).line));
  expect(new Set(lines.map((line) => SERVING.exec(line)?.[1])).size).toBe(3);
});

test("a cluster of `up` serves its own directory and the folders below it, and others only by name", () => {
  const [shop, source, blog] = ["shop", "shop/src", "blog"].map((name) => path.join(folder, name)) as [
    string,
    string,
    string,
  ];
  for (const directory of [source, blog]) fs.mkdirSync(directory, { recursive: true });
  const { out } = runtime(["up", "--detach", "--no-http", "--nodes", "1"], "", shop);
  const [, address = ""] = /coordinator ([\d.:]+)/.exec(out) ?? [];
  expect(runtime(["put", "k", "v"], "", source).status).toBe(0);
  expect(runtime(["get", "k"], "", shop).out).toBe("k -> v\n");
  expect(runtime(["get", "k"], "", blog).status).toBeGreaterThan(0); // also if this cluster has the usual port
  expect(runtime(["get", "k", "--connect", address], "", blog).out).toBe("k -> v\n");
  expect(runtime(["get", "k"], "", blog, { HOLDFAST_CONNECT: address }).out).toBe("k -> v\n");
  const withHost = ["get", "k", "--json", "--host", "127.0.0.2"];
  for (const found of [runtime(withHost, "", source), runtime(withHost, "", blog, { HOLDFAST_CONNECT: address })]) {
    expect(JSON.parse(found.out)).toMatchObject({ value: "v" });
    expect(found.err).toMatch(/^runtime: warning: --host 127\.0\.0\.2 is ignored in favor of the cluster .*\n$/);
  }
  expect(runtime(["down"], "", shop).out).toMatch(/^Stopped/);
});

test("a copied project leaves the original alone, and becomes a cluster of its own", () => {
  const copy = path.join(folder, "copy");
  const inCopy = (...words: string[]): ReturnType<typeof runtime> => runtime(words, "", copy);
  const up = ["up", "--detach", "--no-http"];
  expect(runtime([...up, "--nodes", "1"]).status).toBe(0);
  expect(runtime(["put", "k", "first"]).status).toBe(0);
  fs.mkdirSync(copy);
  spawnSync("cp", ["-r", "data", "copy"], { cwd: folder }); // with its sockets
  const coordinator = ["serve", "--no-http", "--cluster-file", "data/up/cluster.json"];
  for (const words of [["put", "k", "second"], up, coordinator]) {
    const { err, status } = inCopy(...words);
    expect(err).toContain(`same data in ${path.join(fs.realpathSync(folder), "data/up")}. `);
    expect(err).toContain("./runtime up --as-copy");
    expect(status).toBeGreaterThan(0);
  }
  expect(inCopy(...up, "--as-copy").err).not.toContain("Error");
  expect(inCopy("put", "k", "second").status).toBe(0);
  expect(runtime(["get", "k"]).out).toBe("k -> first\n");
  expect(inCopy("get", "k").out).toBe("k -> second\n");
  expect(inCopy("down").out).toMatch(/^Stopped/);
});

longTest("in a copied project, a coordinator does not become a standby of the original", async () => {
  const copy = path.join(folder, "copy");
  const node = await startProgram("node_server", ["0", "--data-dir", "data/A"], folder).ready;
  const { port } = await startProgram("runtime", ["serve", "--no-http"], folder).ready;
  expect(runtime(["addnode", "A", String(node.port), "--connect", `127.0.0.1:${port}`]).status).toBe(0);
  fs.mkdirSync(copy);
  spawnSync("cp", ["-r", "data", "copy"], { cwd: folder });
  for (const words of [["serve", "--no-http"], ["--no-http"]]) {
    const { err, status } = runtime(words, "put k v\n", copy);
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
  const up = ["up", "--detach", "--no-http", "--nodes", "1"];
  runtime(up);
  const before = processes();
  deleteData();
  expect(runtime(up).out).toMatch(/^Running in the background: coordinator .*, nodes A \(/);
  expect(processes().filter((pid) => before.includes(pid))).toEqual([]);
  deleteData();
  await until("the end of every process", () => processes().length === 0);
});

longTest("where two clusters run in one directory, a command asks which one is meant", async () => {
  expect(runtime(["up", "--detach", "--no-http", "--nodes", "1"]).status).toBe(0);
  const node = await startProgram("node_server", ["0", "--data-dir", "data/other"], folder).ready;
  const { port } = await startProgram("runtime", ["serve", "--no-http"], folder).ready;
  const address = `127.0.0.1:${port}`;
  expect(runtime(["addnode", "A", String(node.port), "--connect", address]).status).toBe(0);
  for (const command of [
    ["removenode", "A", "--force"],
    ["logs", "A"],
  ]) {
    const { err, status } = runtime(command);
    expect(err).toContain(`--connect ${address} (data/cluster.json) or --connect 127.0.0.1:`);
    expect(status).toBe(2);
  }
  expect(runtime(["logs", "A", "--connect", address]).err).toContain("there is no log file of node A");
});

/** Asks the leader that this coordinator knows. */
async function statusFrom(coordinator: string): Promise<StatusAnswer> {
  await using session = await openSession(coordinator);
  await using leader = await openSession(session.hello.leader ?? coordinator);
  return await leader.call({ op: "status" });
}

test("in the background, the cluster survives the death of each process, and keeps its ports and data", async () => {
  const { out } = runtime(["up", "--detach"]);
  const [, address = ""] = /coordinator ([\d.:]+)/.exec(out) ?? [];
  const kv = await connect(address);
  const running = processes();
  expect(running).toHaveLength(5); // a leader, three nodes, a standby
  const victims = LONG ? running : [running[0], running[1], running[4]].filter((pid) => pid !== undefined);
  for (const [index, pid] of victims.entries()) {
    process.kill(pid, "SIGKILL");
    await kv.put(`key ${index}`, "kept", PATIENT);
    await until("five processes", () => !processes().includes(pid) && processes().length === 5);
    await until("everything to be up", async () => {
      const status = await statusFrom(address).catch(() => undefined); // not yet
      return status?.standbys.length === 1 && status.nodes.every(({ state }) => state === "up") ? true : undefined;
    });
  }
  await kv.close();
  for (const pid of processes()) process.kill(pid, "SIGKILL"); // like a power cut
  await until("the ports to be free", () => processes().length === 0);
  const [, taken = 0] = /B \(127\.0\.0\.1:(\d+)\)/.exec(out) ?? [];
  const again = runtime(["up", "--detach"]);
  expect(again.out).toBe(out);
  expect(runtime(["scan", "key"]).out.match(/^key \d/gm)).toHaveLength(victims.length);
  runtime(["down"]);
  if (!LONG) return; // the first test of this file takes all ports
  const stranger = createServer().listen(Number(taken), "127.0.0.1");
  await once(stranger, "listening");
  expect(runtime(["up", "--detach"]).err).toMatch(new RegExp(`^Port ${taken} is in use, so node B uses \\d+\\.$`, "m"));
  stranger.close();
});

test("`up` starts a stopped node again, and `down` names the nodes that were started by hand", async () => {
  const up = startProgram("runtime", ["up", "--no-http"], folder);
  const [, address = ""] = SERVING.exec((await up.ready).line) ?? [];
  const session = await openSession(address);
  const node = async (id: string): Promise<NodeStatus | undefined> =>
    (await session.call({ op: "status" })).nodes.find((one) => one.id === id);
  const stop = (id: string): void => {
    const command = (pid: number): string => fs.readFileSync(`/proc/${pid}/cmdline`, "utf8");
    process.kill(processes().find((pid) => command(pid).includes(`\0data/up/${id}\0`)) ?? 0, "SIGTERM");
  };
  const port = Number((await node("B"))?.address.split(":")[1]);
  stop("B");
  await until("node B down", async () => (await node("B"))?.state === "down");
  expect(runtime(["logs", "--lines", "9"]).out).toMatch(/Node B was stopped\. Start it again with: \S*runtime up$/m);
  // After a stall of the leader, a node is only suspect again for a while.
  await expect.poll(() => runtime(["status"]).out).toMatch(/^To start dead nodes again: \S*runtime up$/m);
  expect(runtime(["repair"])).toMatchObject({
    out: expect.stringMatching(/^Not compared.*: B\.$/m) as string,
    status: 1,
  });
  const again = runtime(["up", "--detach", "--no-http"]);
  expect(again.err).toBe("Started node B again.\n");
  expect(again.out).toContain(`B (127.0.0.1:${port})`);
  expect((await node("B"))?.state).toBe("up");
  stop("B");
  const byHand = startProgram("node_server", [String(port), "--data-dir", "data/up/B"], folder);
  await byHand.ready;
  const other = await startProgram("node_server", ["0", "--id", "D", "--data-dir", "data/D", "--join", address], folder)
    .ready;
  await until("nodes B and D up", async () =>
    (await node("B"))?.state === "up" && (await node("D"))?.state === "up" ? true : undefined,
  );
  await session.close();
  const { out } = runtime(["down"]);
  expect(out).toMatch(/^Stopped: coordinator \S+, nodes A \(\S+\), C \(\S+\)\.$/m);
  expect(out).toContain(`started by hand: B (pid ${byHand.child.pid}), D (127.0.0.1:${other.port}).\n`);
});

test("no node outlives an `up` that is killed, and the next one starts at once", async () => {
  const up = startProgram("runtime", ["up", "--no-http", "--nodes", "1"], folder);
  expect((await up.ready).line).toMatch(SERVING);
  expect(runtime(["put", "apple", "123"]).status).toBe(0);
  await killProcess(up, "SIGKILL");
  // Without a pause: the nodes may hold their directories still.
  fs.writeFileSync(path.join(folder, "commands"), "get apple\n");
  const piped = ["sh", "-c", 'exec "$@" < commands', "sh"];
  const next = startProgram("runtime", ["up", "--no-http"], folder, piped);
  expect((await next.ready).line).toBe("apple -> 123");
  expect(await killProcess(next, "SIGTERM")).toMatchObject({ code: 0, signal: null, stderr: "" });
  expect(processes()).toEqual([]);
});

test("a standby that is still starting when its `up` is killed takes no part in elections", async () => {
  const up = startProgram("runtime", ["up", "--no-http", "--nodes", "1"], folder);
  const isStandby = (pid: number): boolean => fs.readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("--partner");
  await up.ready;
  const standby = await until("the standby", () => Promise.resolve(processes().find(isStandby)));
  process.kill(standby, "SIGSTOP");
  await killProcess(up, "SIGKILL");
  await expect.poll(processes).toEqual([standby]);
  // The next `up` has started its node, but not yet its coordinator.
  const [address] = JSON.parse(fs.readFileSync(path.join(folder, "data/up/cluster.json"), "utf8")).addresses;
  const node = startProgram("node_server", [address.split(":")[1], "--data-dir", "data/up/A"], folder);
  await node.ready;
  const log = (): string => fs.readFileSync(path.join(folder, "data/up/logs/coordinator.log"), "utf8");
  const { length } = log();
  process.kill(standby, "SIGCONT");
  await expect.poll(processes).toEqual([node.child.pid]);
  expect(log().slice(length)).not.toContain('"role":"leader"');
});

test("`npm start` leaves nothing behind when npm is killed", async () => {
  const { scripts } = JSON.parse(fs.readFileSync(path.join(path.dirname(RUNTIME), "package.json"), "utf8")) as {
    readonly scripts: { readonly start: string };
  };
  expect(scripts.start).toBe("exec node runtime up --with-parent"); // `exec`: npm is the parent, not a shell of its own
  const parent = ["sh", "-c", '"$@" & wait', "sh"];
  const up = startProgram("runtime", ["up", "--with-parent", "--no-http", "--nodes", "1"], folder, parent);
  expect((await up.ready).line).toMatch(SERVING);
  await killProcess(up, "SIGKILL"); // only the shell; waits until all have closed their output
  await until("the end of every process", () => processes().length === 0);
});

test("SIGTERM while it starts stops what was started", async () => {
  const up = startProgram("runtime", ["up"], folder);
  await until("a child", () => processes().length > 1);
  expect(await killProcess(up, "SIGTERM")).toMatchObject({ code: 0, signal: null });
  expect(processes()).toEqual([]);
});
