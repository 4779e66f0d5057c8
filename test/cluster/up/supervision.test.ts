// `./runtime up` restarts the processes that die, and no process outlives it. With real processes.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import type { NodeStatus, StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import {
  allEnded,
  argumentsOf,
  killAll,
  processes,
  processWith,
  ROOT,
  runtime,
  UP,
  upOnOwnPorts,
  useProjects,
} from "./commands.ts";

useProjects();

const SERVING = /^runtime listening on (127\.0\.0\.1:\d+) http=off role=leader$/;

/** Asks the leader that this coordinator knows. */
async function statusFrom(coordinator: string): Promise<StatusAnswer> {
  await using session = await openSession(coordinator, PATIENT);
  await using leader = await openSession(session.hello.leader ?? coordinator, PATIENT);
  return await leader.call({ op: "status" });
}

async function stopNode(id: string): Promise<void> {
  process.kill(await until(`node ${id}`, () => processWith(`data/up/${id}`)), "SIGTERM");
}

test("in the background, the cluster survives the death of each process, and keeps its ports and data", async () => {
  const { out } = await runtime(await upOnOwnPorts("--detach", "--no-http"));
  const [, address = ""] = /coordinator ([\d.:]+)/.exec(out) ?? [];
  const kv = await connect(address, PATIENT);
  const running = processes();
  expect(running).toHaveLength(5); // a leader, three nodes, a standby
  const [node, standby] = [processWith("data/up/A"), processWith("--partner=second")];
  const leader = running.find((pid) => pid !== standby && !argumentsOf(pid).includes("--data-dir"));
  const victims = LONG ? running : [leader, node, standby].filter((pid) => pid !== undefined);
  expect(victims.length).toBeGreaterThanOrEqual(3);
  for (const [index, pid] of victims.entries()) {
    process.kill(pid, "SIGKILL");
    await kv.put(`key ${index}`, "kept");
    await until("five processes", () => !processes().includes(pid) && processes().length === 5);
    await until("everything to be up", async () => {
      const status = await statusFrom(address).catch(() => undefined); // not yet
      return status?.standbys.length === 1 && status.nodes.every(({ state }) => state === "up");
    });
  }
  await kv.close();
  await killAll();
  expect((await runtime([...UP, "--detach", "--no-http"])).out).toBe(out);
  expect((await runtime(["scan", "key"])).out.match(/^key \d/gm)).toHaveLength(victims.length);
});

test("`up` starts a stopped node again, and `down` names the nodes that were started by hand", async () => {
  const up = startProgram("runtime", await upOnOwnPorts("--no-http"), folder);
  const [, address = ""] = SERVING.exec((await up.ready).line) ?? [];
  const session = await openSession(address, PATIENT);
  const node = async (id: string): Promise<NodeStatus | undefined> =>
    (await session.call({ op: "status" })).nodes.find((one) => one.id === id);
  const port = Number((await node("B"))?.address.split(":")[1]);
  await stopNode("B");
  await until("node B down", async () => (await node("B"))?.state === "down");
  expect((await runtime(["logs", "--lines", "9"])).out).toMatch(
    /Node B was stopped\. Start it again with: \S*runtime up$/m,
  );
  expect((await runtime(["status"])).out).toMatch(/^ {4}\S*runtime up --detach$/m);
  expect(await runtime(["repair"])).toMatchObject({
    out: expect.stringMatching(/^Not compared.*: B\.$/m) as string,
    status: 1,
  });
  const again = await runtime(["up", "--detach", "--no-http"]);
  expect(again.err).toBe("Started node B again.\n");
  expect(again.out).toContain(`B (127.0.0.1:${port})`);
  expect((await node("B"))?.state).toBe("up");
  await stopNode("B");
  const byHand = startProgram("node_server", [String(port), "--data-dir", "data/up/B"], folder);
  await byHand.ready;
  const other = await startProgram("node_server", ["0", "--id", "D", "--data-dir", "data/D", "--join", address], folder)
    .ready;
  await until("nodes B and D up", async () =>
    (await node("B"))?.state === "up" && (await node("D"))?.state === "up" ? true : undefined,
  );
  await session.close();
  const { out } = await runtime(["down"]);
  expect(out).toMatch(/^Stopped: coordinator \S+, nodes A \(\S+\), C \(\S+\)\.$/m);
  expect(out).toContain(`started by hand: B (pid ${byHand.child.pid}), D (127.0.0.1:${other.port}).\n`);
});

test("no node outlives an `up` that is killed, and the next one starts at once", async () => {
  const up = startProgram("runtime", await upOnOwnPorts("--no-http", "--nodes", "1"), folder);
  expect((await up.ready).line).toMatch(SERVING);
  expect((await runtime(["put", "apple", "123"])).status).toBe(0);
  await killProcess(up, "SIGKILL");
  // Without a pause: the nodes may hold their directories still.
  fs.writeFileSync(path.join(folder, "commands"), "get apple\n");
  const piped = ["sh", "-c", 'exec "$@" < commands', "sh"];
  const next = startProgram("runtime", [...UP, "--no-http"], folder, piped);
  expect((await next.ready).line).toBe("apple -> 123");
  expect(await killProcess(next, "SIGTERM")).toMatchObject({ code: 0, signal: null, stderr: "" });
  expect(processes()).toEqual([]);
});

test("a standby that is still starting when its `up` is killed takes no part in elections", async () => {
  const up = startProgram("runtime", await upOnOwnPorts("--no-http", "--nodes", "1"), folder);
  await up.ready;
  const standby = await until("the standby", () => processWith("--partner=second"));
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
  const { scripts } = JSON.parse(fs.readFileSync(path.join(ROOT, "package.json"), "utf8")) as {
    readonly scripts: { readonly start: string };
  };
  expect(scripts.start).toBe("exec node runtime up --with-parent"); // `exec`: npm is the parent, not a shell of its own
  const parent = ["sh", "-c", '"$@" & wait', "sh"];
  const up = startProgram("runtime", await upOnOwnPorts("--with-parent", "--no-http", "--nodes", "1"), folder, parent);
  expect((await up.ready).line).toMatch(SERVING);
  await killProcess(up, "SIGKILL"); // only the shell; waits until all have closed their output
  await allEnded();
});

test("SIGTERM while it starts stops what was started", async () => {
  const up = startProgram("runtime", await upOnOwnPorts("--http", String(await freePort())), folder);
  await until("a child", () => processes().length > 1);
  expect(await killProcess(up, "SIGTERM")).toMatchObject({ code: 0, signal: null });
  expect(processes()).toEqual([]);
});

test("`status` does not advise `up` for a dead node that was started by hand", async () => {
  const { out } = await runtime(await upOnOwnPorts("--detach", "--no-http"));
  const [, address = ""] = /coordinator ([\d.:]+)/.exec(out) ?? [];
  const byHand = startProgram("node_server", ["0", "--id", "D", "--data-dir", "data/D"], folder);
  expect(await runtime(["addnode", "D", String((await byHand.ready).port)])).toMatchObject({ status: 0 });
  await killProcess(byHand);
  await until("node D down", async () => (await statusFrom(address)).nodes.some(({ state }) => state === "down"));
  const status = await runtime(["status"]);
  expect(status.out).toMatch(/^D +\S+ +down/m);
  expect(status.out).not.toContain("runtime up");
});
