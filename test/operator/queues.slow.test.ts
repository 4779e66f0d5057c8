// A queue whose keys an operator has deleted or put back, one kind of key at a time.
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { startCluster, type TestCluster } from "../support/test-cluster.ts";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import type { BullmqBackend } from "../../shared/adapters/bullmq/backend.ts";
import { type JobJson, type JobOptions, timePlace, waitPlace } from "../../shared/adapters/bullmq/store/schema.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { addApp, operatorOf } from "../coordinator/redis/apps/shared-port.ts";
import { PATIENT } from "../support/patient.ts";
import { soon } from "../support/polling.ts";

/** More than a head cache reads at a time. */
const PAGE_AND_MORE = 1_100;
const TOKEN = "token";

type Keys = readonly (readonly [key: string, value: string])[];

let cluster: TestCluster;
let kv: KvClient;
let queues = 0;
let name = "";
/** Adds and runs jobs. */
let backend: BullmqBackend;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());
beforeEach(async () => {
  name = `q${++queues}`;
  backend = await newProcess();
});

async function newProcess(token?: string, prefix = "bull"): Promise<BullmqBackend> {
  const client = await cluster.connect({ ...PATIENT, token });
  const options = { prefix, lockDuration: 1, stalledInterval: 1, maxStalledCount: 100 };
  const process = bullmqBackend(client)(name, options, { blocking: true });
  onTestFinished(() => process.close());
  return process;
}

function jobOf(label: string, opts: JobOptions = {}): JobJson {
  return { name: label, data: "{}", opts, timestamp: Date.now(), ...(opts.deduplication && { deduplicationId: "d" }) };
}

async function keysOf(part = ""): Promise<Keys> {
  const keys: [string, string][] = [];
  for await (const entry of kv.scan({ prefix: `bull:${name}~${part}`, values: true }))
    keys.push([entry.key, entry.text()]);
  return keys;
}

/** @returns what it has deleted */
async function deleteKeys(part = ""): Promise<Keys> {
  const keys = await keysOf(part);
  await kv.deleteMany(keys.map(([key]) => key));
  return keys;
}

async function putBack(keys: Keys, options: { readonly ifAbsent?: true } = {}): Promise<void> {
  await Promise.allSettled(keys.map(([key, value]) => kv.put(key, value, options)));
}

async function addFlow(): Promise<void> {
  const node = { parentKeyOpts: {}, prefix: "bull", queueName: name };
  const link = { parentKey: `bull:${name}:parent`, parent: { id: "parent", queueKey: `bull:${name}` } };
  await backend.addFlow([
    { ...node, jobId: "parent", jobData: jobOf("parent"), parentKeyOpts: { addToWaitingChildren: true } },
    { ...node, jobId: "child", jobData: { ...jobOf("child"), ...link } },
  ]);
}

async function claim(): Promise<JobJson & { readonly id: string }> {
  const [job] = await backend.moveToActive(TOKEN);
  expect(job).not.toBeNull();
  return job as JobJson & { readonly id: string };
}

/** Runs the next job, with a check for stalled jobs before each attempt. @returns its label */
async function runNext(keep: { readonly count: number } | false = false): Promise<string> {
  const job = await soon(async () => {
    await backend.moveStalledJobsToWait();
    return await claim();
  });
  await backend.moveToCompleted(job, "result", keep, TOKEN, false);
  return job.name;
}

async function storedLabels(): Promise<string[]> {
  return (await keysOf("job/")).map(([, text]) => (JSON.parse(text) as { job: JobJson }).job.name).toSorted();
}

test("after the queue is deleted, two producers do not overwrite each other's jobs", async () => {
  await backend.addJob(jobOf("deleted"), undefined);
  await deleteKeys();
  const other = await newProcess();
  for (const label of ["a", "b", "c"]) await other.addJob(jobOf(label), undefined);
  await Promise.all(["d", "e"].map((label) => backend.addJob(jobOf(label), undefined)));
  expect(await storedLabels()).toEqual(["a", "b", "c", "d", "e"]);
});

test("a producer continues after its own ids, so that deleted jobs can be restored", async () => {
  await backend.addJob(jobOf("old"), undefined);
  const deleted = await deleteKeys();
  await backend.addJob(jobOf("new"), undefined);
  await putBack(deleted, { ifAbsent: true });
  expect(await storedLabels()).toEqual(["new", "old"]);
});

test("a counter that was set back gives out no block that has a lease", async () => {
  await backend.addJob(jobOf("finished"), undefined);
  await runNext({ count: 0 });
  await kv.delete(`bull:${name}~id`);
  const other = await newProcess();
  for (const label of ["a", "b"]) await other.addJob(jobOf(label), undefined);
  await backend.addJob(jobOf("c"), undefined);
  expect(await storedLabels()).toEqual(["a", "b", "c"]);
});

test.each([1, 10, 500])("a counter that was set back gives out no block that has the job %i", async (id) => {
  await backend.addJob(jobOf("of an older release"), String(id));
  expect(Number(await backend.addJob(jobOf("new"), undefined))).toBeGreaterThan(500);
});

test.each([
  ["waiting", (id: string): string => waitPlace(id)],
  ["prioritized", (id: string): string => waitPlace(id, 1)],
  ["delayed", (id: string): string => timePlace("delayed", id, 1)],
])("index keys of %s jobs that are gone hold up no claim, and are deleted", async (state, placeOf) => {
  const places = Array.from({ length: PAGE_AND_MORE }, (_, index) => placeOf(`gone${index}`));
  await kv.putMany(places.map((place) => [`bull:${name}~${place}`, '""']));
  await backend.addJob(jobOf("new", state === "delayed" ? { delay: 1 } : { priority: 2 }), undefined);
  expect((await soon(claim)).name).toBe("new");
  await soon(async () => expect(await backend.getCounts([state])).toEqual([0]));
});

test("retrying all failed jobs ends, although their index keys are stale", async () => {
  const places = Array.from({ length: PAGE_AND_MORE }, (_, index) => timePlace("failed", `gone${index}`, 1));
  await kv.putMany(places.map((place) => [`bull:${name}~${place}`, '""']));
  await backend.retryFinishedJobs();
  await soon(async () => expect(await backend.getCounts(["failed"])).toEqual([0]));
});

test("retention deletes the index key of a job that is gone", async () => {
  await kv.put(`bull:${name}~${timePlace("completed", "gone", 1)}`, '""');
  await backend.addJob(jobOf("kept"), undefined);
  await backend.moveToCompleted(await claim(), "result", { count: 1 }, TOKEN, false);
  expect(await backend.getCounts(["completed"])).toEqual([1]);
});

test("the check for stalled jobs deletes stale index keys that no claim meets", async () => {
  const lists = ["delayed", "children", "completed", "failed"] as const;
  await kv.putMany(lists.map((list) => [`bull:${name}~${timePlace(list, "gone", 2 * Date.now())}`, '""']));
  await backend.moveStalledJobsToWait();
  expect(await backend.getCounts(["delayed", "waiting-children", "completed", "failed"])).toEqual([0, 0, 0, 0]);
});

test("the lock of a finished job does not count against the global concurrency", async () => {
  await backend.setQueueMeta({ concurrency: 1 });
  await backend.addJob(jobOf("old"), undefined);
  const job = await claim();
  const locks = await keysOf("active/");
  await backend.moveToCompleted(job, "result", false, TOKEN, false);
  await putBack(locks);
  await backend.addJob(jobOf("new"), undefined);
  expect(await runNext()).toBe("new");
});

test.each(["wait/", "active/"])("a job whose key in %s is missing runs", async (list) => {
  await backend.addJob(jobOf("old"), undefined);
  if (list === "active/") await claim();
  await deleteKeys(list);
  backend = await newProcess();
  expect(await runNext()).toBe("old");
});

test.each([
  ["id", "same", {}],
  ["deduplication id", undefined, { deduplication: { id: "d" } }],
])("a job that stands in for a new one with its %s gets its index key back", async (_what, id, opts) => {
  await backend.addJob(jobOf("old", opts), id);
  await deleteKeys("wait/");
  await backend.addJob(jobOf("new", opts), id);
  await soon(async () => expect(await backend.getCounts(["waiting"])).toEqual([1]));
});

test("a worker finds restored jobs, and notices that the queue is not paused", async () => {
  await backend.addJob(jobOf("restored"), undefined);
  const deleted = await deleteKeys();
  backend = await newProcess();
  await backend.pause(true);
  await backend.moveToActive(TOKEN);
  await deleteKeys("meta");
  await putBack(deleted.filter(([key]) => !key.includes("~event/")));
  expect(await runNext()).toBe("restored");
});

test("a finished job does not hold a deduplication id", async () => {
  const opts = { deduplication: { id: "d" } };
  await backend.addJob(jobOf("old", opts), undefined);
  const holders = await keysOf("unique/");
  await runNext();
  await putBack(holders);
  await backend.addJob(jobOf("new", opts), undefined);
  expect(await storedLabels()).toEqual(["new", "old"]);
});

test("a parent that is restored after its child has completed runs, and has the result", async () => {
  await addFlow();
  const deleted = await deleteKeys("job/parent");
  await runNext();
  await putBack(deleted);
  backend = await newProcess();
  expect(await runNext()).toBe("parent");
  expect(await backend.getProcessedChildrenValues("parent")).toEqual({ [`bull:${name}:child`]: '"result"' });
});

test("a new parent waits for its child, although a deleted flow with the same ids has left a key", async () => {
  await addFlow();
  await deleteKeys("job/");
  await addFlow();
  expect([await runNext(), await runNext()]).toEqual(["child", "parent"]);
});

test("a job does not run before its large data is back", async () => {
  const data = JSON.stringify("x".repeat(200_000));
  await backend.addJob({ ...jobOf("large"), data }, undefined);
  const deleted = await deleteKeys("large/");
  expect((await backend.moveToActive(TOKEN))[0]).toBeNull();
  await putBack(deleted);
  const job = await soon(async () => {
    await backend.moveStalledJobsToWait();
    return await claim();
  });
  expect(job.data).toBe(data);
});

test("a job whose large data stays deleted is failed after one stall", async () => {
  await backend.addJob({ ...jobOf("large"), data: JSON.stringify("x".repeat(200_000)) }, undefined);
  await deleteKeys("large/");
  const job = await soon(async () => {
    await backend.moveStalledJobsToWait();
    return await claim();
  });
  expect(job).toMatchObject({ stalledCounter: 1, deferredFailure: "the job's data was deleted" });
});

test("a scheduler that an import has set back continues with its newer job", async () => {
  const [first] = await backend.addJobScheduler("s", 1_000, "{}", {}, { name: "tick" }, {});
  const exported = await keysOf("scheduler/");
  const dueAtMs = 2 * Date.now();
  const second = await backend.updateJobSchedulerNextMillis("s", dueAtMs, "{}", {}, first);
  await putBack(exported);
  await backend.updateJobSchedulerNextMillis("s", dueAtMs, "{}", {}, first);
  const third = await backend.updateJobSchedulerNextMillis("s", dueAtMs + 1, "{}", {}, second ?? "");
  expect(third).toBe(`repeat:s:${dueAtMs + 1}`);
});

test("so does a scheduler that an import has set back to a job that is gone", async () => {
  const [first] = await backend.addJobScheduler("s", 1_000, "{}", {}, { name: "tick" }, {});
  const exported = await keysOf("scheduler/");
  const dueAtMs = 2 * Date.now();
  const second = await backend.updateJobSchedulerNextMillis("s", dueAtMs, "{}", {}, first);
  await deleteKeys(`job/${first}`);
  await putBack(exported);
  const third = await backend.updateJobSchedulerNextMillis("s", dueAtMs + 1, "{}", {}, second ?? "");
  expect(third).toBe(`repeat:s:${dueAtMs + 1}`);
});

test("a worker whose token is revoked pauses before it tries again", async () => {
  await using operator = await operatorOf(cluster);
  backend = await newProcess(await addApp(operator, "blog"));
  await backend.waitUntilReady();
  await operator.call({ op: "revoketoken", app: "blog", name: "1" });
  await soon(() => expect(backend.getCounts(["waiting"])).rejects.toMatchObject({ code: "UNAUTHORIZED" }));
  await soon(async () => {
    const startedAtMs = performance.now();
    await expect(backend.waitForJob(0.01)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
    expect(performance.now() - startedAtMs).toBeGreaterThan(900);
  });
});

test("an application with an adopted prefix adds, runs and obliterates jobs", async () => {
  await using operator = await operatorOf(cluster);
  backend = await newProcess(await addApp(operator, "shop", "shop:"), "shop:bull");
  await backend.addJob(jobOf("mail"), undefined);
  expect(await runNext()).toBe("mail");
  await backend.pause(true);
  await backend.obliterate();
  expect(await backend.getCounts(["completed"])).toEqual([0]);
});
