// BullMQ on our backend. BullMQ's own test suite runs outside the project: see docs/adapters.md.
import { withBackend } from "bullmq";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { TestCluster } from "../../coordinator/testing/cluster.ts";
import { addJob, bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { attempt, type KvClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { nextIteration } from "../../shared/process/timers.ts";
import type { BullMq, Closable, Work } from "./bullmq.ts";
import { startSmallCluster } from "./small-cluster.ts";

/** BullMQ wants a connection, and passes it on. */
const OPTIONS = { connection: {} };
const FINISH_MS = 30_000;

describe("holdfast/bullmq", () => {
  let cluster: TestCluster;
  let kv: KvClient;
  let bull: BullMq;
  const open: Closable[] = [];

  beforeAll(async () => {
    cluster = await startSmallCluster(2);
    kv = await cluster.connect(PATIENT);
    bull = withBackend(bullmqBackend(kv));
  });
  afterAll(async () => {
    await Promise.all(open.map((part) => part.close(true)));
    await cluster.close();
  });

  async function start<Part extends Closable>(part: Part): Promise<Part> {
    open.push(part);
    await part.waitUntilReady();
    return part;
  }

  test("jobs start by priority, are retried, and return a result", async () => {
    const queue = await start(new bull.Queue("mail", OPTIONS));
    const events = await start(new bull.QueueEvents("mail", OPTIONS));
    await queue.add("second", {}, { priority: 5 });
    await queue.add("first", {});
    const later = await queue.add("later", { to: "Ann" }, { priority: 9, delay: 50, attempts: 2, backoff: 10 });
    const order: string[] = [];
    const work: Work = async ({ name, data }) => {
      order.push(name);
      if (name === "later" && order.filter((one) => one === name).length === 1) throw new Error("no answer");
      return { to: data.to };
    };
    await start(new bull.Worker("mail", work, OPTIONS));
    expect(await later.waitUntilFinished(events, FINISH_MS)).toEqual({ to: "Ann" });
    expect(order).toEqual(["first", "second", "later", "later"]);
  });

  test("calls fail without retries once the client is closed", async () => {
    const own = await cluster.connect(PATIENT);
    const queue = await start(new (withBackend(bullmqBackend(own)).Queue)("closed", OPTIONS));
    await queue.add("job", {});
    await own.close();
    const calls = Promise.allSettled([queue.add("job", {}), queue.getJobCounts()]);
    const closed = { reason: { message: expect.stringContaining("the client is closed") } };
    expect(await Promise.race([calls, nextIteration().then(nextIteration)])).toMatchObject([closed, closed]);
  });

  test.each([
    ["data", { born: new Date(""), score: Number.NaN, seen: new Set([1]), gaps: [undefined] }, {}],
    ["large data", { born: new Date(""), text: "x".repeat(300_000) }, {}],
    ["options", {}, { attempts: Infinity, priority: Number.NaN, due: new Date(""), seen: new Set([1]) }],
  ])("addJob stores %s that putJson refuses as queue.add does", async (name, data, options) => {
    const queue = await start(new bull.Queue(`odd ${name}`, OPTIONS));
    const changes = kv.atomic();
    const ids = [addJob(changes, queue, "job", data, options), (await queue.add("job", data, options)).id];
    await changes.commit();
    const [ours, theirs] = await Promise.all(ids.map((id) => queue.getJob(String(id))));
    expect(ours?.data).toEqual(JSON.parse(JSON.stringify(data)));
    expect([ours?.data, ours?.opts]).toEqual([theirs?.data, theirs?.opts]);
  });

  test("a job and other changes commit atomically", async () => {
    const queue = await start(new bull.Queue("orders", { ...OPTIONS, defaultJobOptions: { attempts: 3 } }));
    const order = kv.atomic().check("order:1", null).put("order:1", "a book");
    const id = addJob(order, queue, "send", { order: 1 });
    await order.commit();
    const again = kv.atomic().check("order:1", null).put("order:1", "a pen");
    addJob(again, queue, "send", { order: 1 });
    expect(await attempt(again.commit())).toMatchObject({ ok: false });
    await kv.transaction(async (tx) => {
      tx.put("order:2", String((await tx.get("order:1"))?.text()));
      addJob(tx, queue, "send", { order: 2 }, { delay: 60_000 });
    });
    expect(await queue.getJobCounts("waiting", "delayed")).toEqual({ waiting: 1, delayed: 1 });

    const done: (string | undefined)[] = [];
    await start(new bull.Worker("orders", async (job) => done.push(job.id), OPTIONS));
    await expect.poll(() => done, { timeout: FINISH_MS }).toEqual([id]);
  });

  test("a job is refused unless its transaction stores it where the queue is", async () => {
    const otherCluster = await startSmallCluster();
    onTestFinished(() => otherCluster.close());
    const clients: [place: string, KvClient][] = [
      ["root", kv],
      ["root", await cluster.connect(PATIENT)],
      ["a:b:", kv.prefix("a:b:")],
      ["a:b:", kv.prefix("a:").prefix("b:")],
      ["other", await otherCluster.connect(PATIENT)],
    ];
    for (const [index, [place, client]] of clients.entries()) {
      const queue = await start(new (withBackend(bullmqBackend(client)).Queue)(`placed ${index}`, OPTIONS));
      let added = 0;
      for (const [ownPlace, committing] of clients) {
        const atomic = async (changes = committing.atomic()) => (addJob(changes, queue, "job", {}), changes.commit());
        const transaction = () => committing.transaction((tx) => addJob(tx, queue, "job", {}));
        for (const commit of [atomic, transaction])
          if (ownPlace === place) await commit().then(() => added++);
          else await expect(commit()).rejects.toMatchObject({ code: "BAD_REQUEST" });
      }
      expect(await queue.count()).toBe(added);
      await queue.close();
    }
    const onRedis = { qualifiedName: "bull:mail", backend: {} };
    expect(() => addJob(kv.atomic(), onRedis, "job", {})).toThrow("a queue that uses bullmqBackend");
  });

  test("while the backend connects, a commit waits for it, and fails if no worker would get its job", async () => {
    let connected = (): void => {};
    const connecting = new Promise<void>((resolve) => (connected = resolve));
    const late = kv.prefix("late:");
    const queue = new (withBackend(bullmqBackend(() => connecting.then(() => late))).Queue)("late", OPTIONS);
    const commit = (client: typeof kv, timeoutMs?: number): Promise<unknown> => {
      const changes = client.atomic().increment("commits");
      addJob(changes, queue, "job", {});
      return changes.commit({ timeoutMs });
    };
    await expect(commit(late, 20)).rejects.toMatchObject({ code: "NO_LEADER", outcome: "failed" });
    const results = Promise.allSettled([
      commit(late),
      commit(kv),
      kv.transaction((tx) => addJob(tx, queue, "job", {})),
    ]);
    connected();
    const refused = { reason: { code: "BAD_REQUEST", message: expect.stringContaining("another prefix") as string } };
    expect(await results).toMatchObject([{ status: "fulfilled" }, refused, refused]);
    expect(await (await start(queue)).count()).toBe(1);
    expect([(await late.get("commits"))?.text(), await kv.get("commits")]).toEqual(["1", null]);
  });

  test("a parent starts when its children are finished, and gets their results", async () => {
    const flows = await start(new bull.FlowProducer(OPTIONS));
    const events = await start(new bull.QueueEvents("reports", OPTIONS));
    await start(new bull.Worker("pages", async ({ data }) => data.to, OPTIONS));
    await start(
      new bull.Worker(
        "reports",
        async (job) => Object.values(await job.getChildrenValues()).toSorted((a, b) => a.localeCompare(b)),
        OPTIONS,
      ),
    );
    const names = Array.from({ length: 30 }, (_, index) => `p${100 + index}`);
    const children = names.map((to) => ({ name: "page", queueName: "pages", data: { to } }));
    const { job } = await flows.add({ name: "report", queueName: "reports", children });
    expect(await job.waitUntilFinished(events, FINISH_MS)).toEqual(names);
  });

  test("a parent gets large results, also from children that are removed, and leaves none behind", async () => {
    const flows = await start(new bull.FlowProducer(OPTIONS));
    const events = await start(new bull.QueueEvents("books", OPTIONS));
    const opts = { removeOnComplete: true };
    const lengths: Work = async (job) => Object.values(await job.getChildrenValues()).map(({ length }) => length);
    await start(new bull.Worker("chapters", async () => "x".repeat(500_000), OPTIONS));
    await start(new bull.Worker("books", lengths, OPTIONS));
    const child = { name: "chapter", queueName: "chapters", opts };
    const { job } = await flows.add({ name: "book", queueName: "books", opts, children: [child, child] });
    expect(await job.waitUntilFinished(events, FINISH_MS)).toEqual([500_000, 500_000]);
    await expect.poll(async () => (await kv.scanPage({ prefix: "bull:books~large/" })).keys).toEqual([]);
  });

  test("a job fails although its errors are too long for a transaction", async () => {
    const queue = await start(new bull.Queue("verbose", OPTIONS));
    let attempt = 0;
    const work: Work = () => Promise.reject(new Error(`attempt ${++attempt} ${"é".repeat(300_000)}`));
    await start(new bull.Worker("verbose", work, OPTIONS));
    const { id = "" } = await queue.add("job", {}, { attempts: 5 });
    await expect.poll(() => queue.getJobCounts("failed")).toEqual({ failed: 1 });
    const { failedReason, stacktrace } = (await queue.getJob(id)) ?? {};
    expect(failedReason).toMatch(/^attempt 5 é{9989}…$/);
    expect(stacktrace?.map((trace) => trace.slice(0, 16))).toEqual(["Error: attempt 4", "Error: attempt 5"]);
  });

  test("the queue's rate limit overrides that of a worker", async () => {
    const queue = await start(new bull.Queue("limited", OPTIONS));
    await queue.setGlobalRateLimit(1, 3_600_000);
    await queue.add("job", {});
    await start(new bull.Worker("limited", async () => {}, { ...OPTIONS, limiter: { max: 100, duration: 10 } }));
    await expect.poll(() => queue.getRateLimitTtl()).toBeGreaterThan(3_000_000);
  });

  test("each job runs once, although the leader dies", async () => {
    const queue = await start(new bull.Queue("many", OPTIONS));
    const runs = new Map<string | undefined, number>();
    const work: Work = async ({ id }) => runs.set(id, (runs.get(id) ?? 0) + 1).size;
    await start(new bull.Worker("many", work, { ...OPTIONS, concurrency: 20 }));
    const jobs = Array.from({ length: 100 }, () => ({ name: "job", data: {} }));
    const adding = queue.addBulk(jobs);
    await expect.poll(() => runs.size).toBeGreaterThan(10);
    await cluster.stopLeader();
    await adding;
    await expect.poll(() => queue.getJobCounts("completed"), { timeout: FINISH_MS }).toEqual({ completed: 100 });
    expect([...runs.values()].every((count) => count === 1)).toBe(true);
  });
});
