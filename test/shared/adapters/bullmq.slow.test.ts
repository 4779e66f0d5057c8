// The BullMQ backend, called directly. test/clients/bullmq.test.ts tests it through BullMQ.
import { setImmediate as nextIteration } from "node:timers/promises";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { Reservations } from "../../../coordinator/core/transactions/reservations.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import { addJob } from "../../../shared/adapters/bullmq/operations/add.ts";
import { HeadCache } from "../../../shared/adapters/bullmq/store/head-cache.ts";
import { orderAt, waitPlace } from "../../../shared/adapters/bullmq/store/schema.ts";
import { QueueRegistry, type QueueState } from "../../../shared/adapters/bullmq/store/queue-state.ts";
import type { Committed } from "../../../shared/client/requests/results.ts";
import { attempt, type KvClient } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { permutations } from "../../models/subsets.ts";
import { PATIENT } from "../../support/patient.ts";

let cluster: TestCluster;
let kv: KvClient;
let queue: QueueState;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
  queue = new QueueRegistry(Promise.resolve(kv)).queue("bull:mail");
  await add(); // creates the guard key
});
afterAll(() => cluster.close());

async function add(): Promise<string> {
  const job = { name: "welcome", data: "{}", opts: {}, timestamp: Date.now() };
  const added = { id: await queue.ids.next(), isNumbered: true, job } as const;
  return await queue.run((tx) => addJob(tx, queue, added));
}

/** Drops the reply to the next commit. @param send Decides when the commit is sent */
function loseReply(send: (commit: () => Promise<Committed>) => Promise<unknown>): void {
  const atomic = kv.atomic();
  const commit = atomic.commit.bind(atomic);
  atomic.commit = async () => {
    await send(commit);
    throw new KvError("TIMEOUT", "the answer was lost");
  };
  vi.spyOn(kv, "atomic").mockReturnValueOnce(atomic);
}

test("a job whose reply is lost is added exactly once", async () => {
  const before = await queue.keys("wait/");
  loseReply((commit) => commit());
  await add();
  expect(await queue.keys("wait/")).toHaveLength(before.length + 1);
});

test("a commit that arrives after its guard key was rewritten changes nothing", async () => {
  const before = await queue.keys("wait/");
  let late: (() => Promise<Committed>) | undefined;
  loseReply(async (commit) => (late = commit));
  await add();
  expect(await queue.keys("wait/")).toHaveLength(before.length + 1);
  expect(await attempt((late as () => Promise<Committed>)())).toMatchObject({ error: { code: "CONDITION_FAILED" } });
  expect(await queue.keys("wait/")).toHaveLength(before.length + 1);
});

test("a connect function is called for the first queue, and retried until there is a leader", async () => {
  const connect = vi.fn(async () => kv);
  connect.mockRejectedValueOnce(new KvError("NO_LEADER", "not yet"));
  const factory = bullmqBackend(connect);
  expect(connect).not.toHaveBeenCalled();
  expect(await factory("early", {}).getCounts(["waiting"])).toEqual([0]);
  expect(await factory("late", {}).getCounts(["waiting"])).toEqual([0]);
  expect(connect).toHaveBeenCalledTimes(2);
});

test("a long list is counted once, and then tracks the commits of all processes", async () => {
  const backend = bullmqBackend(kv)("long", {});
  const worker = bullmqBackend(await cluster.connect(PATIENT))("long", {}, { blocking: true });
  const places = Array.from({ length: 1_100 }, (_, index) => waitPlace(`old${index}`, index < 100 ? 5 : 0));
  const job = { name: "old", data: "{}", opts: {}, timestamp: Date.now() };
  await kv.putMany(places.map((place) => [`bull:long~${place}`, ""]));
  await kv.putMany(places.map((place) => [`bull:long~job/${place.split("/")[3]}`, JSON.stringify({ job, place })]));
  expect(await backend.getCounts(["waiting", "prioritized"])).toEqual([1_000, 100]);

  const scans = vi.spyOn(kv, "scan");
  const isWhole = ([options = {}]: Parameters<typeof kv.scan>): boolean => !options.from && options.to === undefined;
  await worker.addJob(job, undefined);
  await expect.poll(() => backend.getCounts(["waiting"])).toEqual([1_001]);
  await worker.moveToActive("token");
  await expect.poll(() => backend.getCounts(["waiting"])).toEqual([1_000]);
  expect(scans.mock.calls.filter(isWhole)).toEqual([]);
  scans.mockRestore();
  await Promise.all([backend.close(), worker.close()]);
});

test("the head cache refills in the background before it runs empty", async () => {
  const places = Array.from({ length: 1_500 }, (_, index) => `wait/${10_000 + index}`);
  const read = vi.fn(async (limit: number) => places.slice(0, limit));
  const head = new HeadCache(read);
  await head.load(50);
  for (const place of places.splice(0, 800)) head.remove(place);
  const loaded = head.load(50);
  const [taken = ""] = head;
  head.remove(taken); // during the refill
  await loaded;
  expect(read).toHaveBeenCalledTimes(2);
  await expect.poll(() => [...head]).toEqual(places.slice(1));
});

test("a bulk add does not block the claims of its process", async () => {
  const backend = bullmqBackend(kv)("bulk", {}, { blocking: true });
  await backend.waitUntilReady();
  const job = { name: "job", data: "{}", opts: {}, timestamp: Date.now() };
  await backend.addJob(job, undefined);
  const ended: string[] = [];
  const adding = backend.addJobs(Array.from({ length: 400 }, () => ({ job, jobId: "" }))).then((ids) => {
    ended.push("added");
    return ids;
  });
  await nextIteration(); // all of them wait for their transactions now
  await backend.moveToActive("token");
  ended.push("taken");
  expect(new Set(await adding).size).toBe(400);
  expect(ended).toEqual(["taken", "added"]);
  await backend.close();
});

test("unreferenced large values are orphans after a day", async () => {
  const backend = bullmqBackend(kv)("reports", {});
  const large = (ageMs: number): string => `bull:reports~large/${orderAt(Date.now() - ageMs)}-x`;
  const day = 24 * 3_600_000;
  const id = await backend.addJob({ name: "big", data: "x".repeat(20_000), opts: {}, timestamp: 0 }, undefined);
  const [kept, lost, young] = [large(3 * day), large(2 * day), large(day / 2)];
  for (const key of [kept, lost, young]) await kv.put(key, "text");
  const record = (await kv.get(`bull:reports~job/${id}`))?.json<object>();
  await kv.putJson("bull:reports~job/old", { ...record, largeData: kept.split("/")[1] });
  expect(await backend.removeOrphanedJobs()).toBe(1);
  expect(await kv.get(lost)).toBeNull();
  for (const key of [kept, young]) expect(await kv.get(key)).not.toBeNull();
  expect(await backend.getJobData(id)).toMatchObject({ data: "x".repeat(20_000) });
});

const JOB = { name: "job", data: "{}", opts: {}, timestamp: 0 };

test.each(["a~b", "mail/", "x".repeat(600)])(
  "a queue whose keys would not share a partition is refused: %#",
  (name) => {
    expect(() => bullmqBackend(kv)(name, {})).toThrow(/needs another name|at most 512 bytes/);
  },
);

test("every id that is accepted can be finished", async () => {
  const backend = bullmqBackend(kv)("ids", {});
  await expect(backend.addJob(JOB, "x".repeat(972))).rejects.toThrow("the id of a job is 1 byte too long");
  for (const id of ["x".repeat(971), "__proto__", "a/b~wait/c"]) {
    await backend.addJob(JOB, id);
    expect((await backend.moveToActive("token"))[1]).toBe(id);
    await backend.moveToCompleted({ id, opts: {} }, 1, false, "token", false);
    expect(await backend.getState(id)).toBe("completed");
  }
});

test("a process can hold more locks than fit into one transaction", async () => {
  const backend = bullmqBackend(kv)("wide", {});
  const token = "t".repeat(1_000);
  const reported: number[] = [];
  const entries = Array.from({ length: 300 }, () => ({ job: JOB, jobId: "" }));
  const ids = await backend.addJobs(entries, (index) => reported.push(index));
  expect(reported).toEqual([...ids.keys()]);
  await backend.setQueueMeta({ concurrency: 299 });
  const started = await Promise.all(ids.map(async () => (await backend.moveToActive(token))[1]));
  expect(started).toEqual([...ids.slice(0, 299), 0]);
  expect(await backend.getCounts(["active"])).toEqual([299]);
  await Promise.all(ids.slice(0, 299).map((id) => backend.moveToCompleted({ id, opts: {} }, 1, true, token, false)));
  expect((await kv.scanPage({ prefix: "bull:wide~active/" })).keys).toEqual([]);
});

test("a job's log is not listed for each line", async () => {
  const backend = bullmqBackend(kv)("logs", {});
  const id = await backend.addJob(JOB, undefined);
  const scans = vi.spyOn(kv, "scan");
  expect(await Promise.all(["a", "b", "c"].map((line) => backend.addLog(id, line)))).toEqual([1, 2, 3]);
  expect(scans).not.toHaveBeenCalled();
  scans.mockRestore();
  expect(await backend.addLog(id, "d", 2)).toBe(2);
  expect(await backend.addLog(id, "e")).toBe(3);
  await backend.clearLogs(id, 1);
  expect(await backend.addLog(id, "f")).toBe(2);
  expect(await backend.getJobLogs(id, 0, -1, true)).toEqual({ logs: ["e", "f"], count: 2 });
});

test("concurrent trims leave each job's log at its own latest limit", async () => {
  const backend = bullmqBackend(kv)("trims", {});
  const limitsOfJobs = [[3], [3], [3, 1], [2, 2], [3, 2, 1]];
  const ids = await Promise.all(limitsOfJobs.map(() => backend.addJob(JOB, undefined)));
  for (const line of "abcd") await Promise.all(ids.map((id) => backend.addLog(id, line)));
  await Promise.all(ids.flatMap((id, at) => limitsOfJobs[at]!.map((keep) => backend.addLog(id, "new", keep))));
  const logs = await Promise.all(ids.map(async (id) => (await backend.getJobLogs(id, 0, -1, true)).logs.join(" ")));
  expect(logs).toEqual(["c d new", "c d new", "new", "new new", "new"]);
});

test("an idle worker starts a new job without reading it", async () => {
  const other = await cluster.connect(PATIENT);
  const worker = bullmqBackend(other)("quick", {}, { blocking: true });
  await worker.moveToActive("token");
  const gets = vi.spyOn(other, "get");
  const id = await bullmqBackend(kv)("quick", {}).addJob(JOB, undefined);
  await worker.waitForJob(60);
  expect((await worker.moveToActive("token"))[0]).toMatchObject({ id, name: "job" });
  expect(gets.mock.calls.filter(([key]) => key.includes("~job/"))).toEqual([]);
  await worker.close();
});

test("a worker whose client was closed lets timers run between its attempts", async () => {
  const closed = await cluster.connect();
  const worker = bullmqBackend(closed)("closed", {});
  await closed.close();
  const first = await Promise.race([worker.moveToActive("token").catch(() => "failed"), nextIteration("timer")]);
  expect(first).toBe("timer");
  await worker.close();
});

test("a queue is in the list of all queues until it is obliterated, and again when it is used", async () => {
  const backend = bullmqBackend(kv)("listed", {});
  await backend.pause(true);
  expect(await kv.get("bullmq~bull:listed")).not.toBeNull();
  await backend.obliterate();
  expect(await kv.get("bullmq~bull:listed")).toBeNull();
  await backend.addJob(JOB, undefined);
  expect(await kv.get("bullmq~bull:listed")).not.toBeNull();
});

test("jobs that finish in one batch share one retention scan", async () => {
  const backend = bullmqBackend(kv)("trimmed", {});
  const ids = await backend.addJobs(Array.from({ length: 10 }, () => ({ job: JOB, jobId: "" })));
  await Promise.all(ids.map(() => backend.moveToActive("token")));
  const scans = vi.spyOn(kv, "scan");
  await Promise.all(ids.map((id) => backend.moveToCompleted({ id, opts: {} }, 1, 3, "token", false)));
  expect(scans.mock.calls.filter(([options]) => options?.prefix === "bull:trimmed~completed/")).toHaveLength(1);
  scans.mockRestore();
  expect(await backend.getRanges(["completed"], 0, -1, true)).toEqual([ids.slice(-3)]);
});

test("a worker with a stale head cache still claims the next job", async () => {
  const [stale, other] = [kv, await cluster.connect(PATIENT)].map((one) => bullmqBackend(one)("race", {}));
  const ids = await stale?.addJobs(Array.from({ length: 150 }, () => ({ job: JOB, jobId: "" })));
  await stale?.moveToActive("token");
  await Promise.all(Array.from({ length: 148 }, async () => await other?.moveToActive("token")));
  expect((await stale?.moveToActive("token"))?.[1]).toBe(ids?.at(-1));
});

test("a claim that keeps losing does not hold up the renewal of a lock", async () => {
  const client = await cluster.connect(PATIENT);
  const backend = bullmqBackend(client)("starved", {});
  const [active = "", waiting] = await backend.addJobs([0, 1].map(() => ({ job: JOB, jobId: "" })));
  await backend.moveToActive("token");
  const contested = `bull:starved~job/${waiting}`;
  const begin = client.atomic.bind(client);
  const losing = vi.spyOn(client, "atomic").mockImplementation(() => {
    const atomic = begin();
    const check = atomic.check.bind(atomic);
    atomic.check = (key, version) => check(key, key === contested ? "1.1" : version);
    return atomic;
  });
  const claim = backend.moveToActive("other token");
  expect(await backend.extendLock(active, "token", 30_000)).toBe(1);
  expect(losing.mock.calls.length).toBeLessThan(10);
  losing.mockRestore();
  expect((await claim)[1]).toBe(waiting);
});

test("competing processes reserve their jobs, and claim each one once, also below a prefix", async () => {
  const clients = await Promise.all([0, 1, 2].map(() => cluster.connect(PATIENT)));
  const backends = clients.map((client) =>
    bullmqBackend(client.prefix("shop:"))("contended", {}, { withBlockingConnection: true }),
  );
  const reserve = vi.spyOn(Reservations.prototype, "reserve");
  const job = { name: "welcome", data: "{}", opts: {}, timestamp: Date.now() };
  const ids = await backends[0]?.addJobs(Array.from({ length: 800 }, () => ({ job, jobId: "" })));
  const claimed: unknown[] = [];
  const claimer = async (backend: (typeof backends)[number]): Promise<void> => {
    while (claimed.length < 800) {
      const [, id] = await backend.moveToActive("token");
      if (id === 0) await nextIteration();
      else claimed.push(id);
    }
  };
  await Promise.all(backends.flatMap((backend) => Array.from({ length: 10 }, () => claimer(backend))));
  expect(claimed.map(String).toSorted()).toEqual(ids?.toSorted());
  expect(reserve.mock.calls[0]?.[1].prefix).toBe("shop:bull:contended~");
  await Promise.all(backends.map((backend) => backend.close()));
});

test("workers are listed until they close, in whichever order they do", async () => {
  const names = ["a", "b", "b", "c"];
  const start = (name: string) => bullmqBackend(kv)("listed", { name }, { withBlockingConnection: true });
  for (const order of permutations([...names.keys()])) {
    const open = new Map(names.map((name, at) => [at, start(name)]));
    for (const worker of open.values()) await worker.waitUntilReady();
    for (const at of order) {
      await open.get(at)!.close();
      open.delete(at);
      const [list = ""] = await bullmqBackend(kv)("listed", {}).getClientList();
      expect((list.match(/(?<=:w:)\w+/g) ?? []).toSorted()).toEqual([...open.keys()].map((left) => names[left]));
    }
  }
});
