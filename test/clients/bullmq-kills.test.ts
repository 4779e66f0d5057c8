// No job is lost when processes die, and none runs twice unless BullMQ has marked it as stalled.
import { type ChildProcess, fork } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { withBackend } from "bullmq";
import { afterAll, expect, test } from "vitest";
import { bullmqBackend } from "../../shared/client/adapters/bullmq.ts";
import { connect } from "../../shared/client/client.ts";
import { closeClusters, ClusterProcess } from "../support/processes/cluster-process.ts";
import { LONG } from "../support/long.ts";

const JOBS = 10_000;
const BUILD = new URL("../../dist/", import.meta.url).href;
const WORKER = new URL("bullmq-worker.mjs", import.meta.url);
const PATIENT = { timeout: 240_000, interval: 100 };

const workers: ChildProcess[] = [];
afterAll(async () => {
  for (const worker of workers) worker.kill("SIGKILL");
  await closeClusters();
});

test("10,000 jobs run while workers, nodes and the leader are killed", async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  const kv = await connect(cluster.addresses, { timeoutMs: 10_000 });
  const queue = new (withBackend(bullmqBackend(kv)).Queue)("mail", { connection: {} });
  const file = path.join(cluster.folder, "started");
  fs.writeFileSync(file, "");
  const starts = (): string[] => fs.readFileSync(file, "utf8").split("\n").slice(0, -1);
  const startWorker = (): number =>
    workers.push(fork(WORKER, [BUILD, cluster.addresses.join(), file], { execArgv: [] }));

  const killWorker = async (): Promise<void> => {
    workers.shift()?.kill("SIGKILL");
    startWorker();
  };
  const killNode = (id: string) => async (): Promise<void> => {
    await cluster.healthy();
    await cluster.kill(id);
    await cluster.startNode(id);
  };
  const killLeader = async (): Promise<void> => {
    await cluster.standbys(1);
    const leader = await cluster.leader();
    await cluster.killCoordinator(leader);
    await cluster.startCoordinator(leader);
  };
  const kills = [killWorker, killNode("A"), killLeader, killWorker];
  if (LONG) kills.push(killNode("B"), killLeader, killWorker, killNode("C"));

  startWorker();
  if (LONG) startWorker(); // workers that compete take twice the processor time
  const ids: (string | undefined)[] = [];
  const share = JOBS / kills.length;
  for (const kill of kills) {
    const adding = queue.addBulk(Array.from({ length: share }, () => ({ name: "welcome", data: {} })));
    // Jobs are being added, and worked on, when the process dies.
    await expect.poll(() => starts().length, { ...PATIENT, interval: 10 }).toBeGreaterThan(ids.length + 100);
    await kill();
    ids.push(...(await adding).map(({ id }) => id));
  }
  const open = (): Promise<object> => queue.getJobCounts("waiting", "active");
  await expect.poll(open, PATIENT).toEqual({ waiting: 0, active: 0 });

  expect(await queue.getJobCounts("completed", "failed")).toEqual({ completed: JOBS, failed: 0 });
  expect(new Set(ids).size).toBe(JOBS);
  expect(new Set(starts().map((line) => line.split(" ")[0]))).toEqual(new Set(ids));
  // A line has the id of the job, and how often it had stalled before.
  expect(new Set(starts()).size).toBe(starts().length);
  await queue.close();
  await kv.close();
});
