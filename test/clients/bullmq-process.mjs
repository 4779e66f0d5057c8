// A producer, worker or listener for bullmq-kills.test.ts. Its argument is a `Plan` as JSON
// (bullmq-fleet.ts). It appends what it does to a log, one line of JSON each, before it goes on.
import { openSync, readFileSync, writeSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

// `import` would take twice as long, because it scans every file for its exports.
const { withBackend } = createRequire(import.meta.url)("bullmq");

const plan = JSON.parse(process.argv[2]);
const file = openSync(plan.log, "a");
const log = (what, fields) => writeSync(file, `${JSON.stringify({ what, by: plan.name, ...fields })}\n`);

let skewMs = plan.skewMs ?? 0;
const TrueDate = Date;
globalThis.Date = class extends TrueDate {
  constructor(...given) {
    super(...(given.length === 0 ? [TrueDate.now() + skewMs] : given));
  }
  static now() {
    return TrueDate.now() + skewMs;
  }
};

const { exports } = JSON.parse(readFileSync(new URL("package.json", plan.build), "utf8"));
const entry = (name) => import(new URL(exports[name].import.default, plan.build).href);
const { connect } = await entry(".");
const { bullmqBackend } = await entry("./bullmq");
const bull = withBackend(bullmqBackend(async () => mortal(await connect(plan.addresses))));
const connection = {};
const ending = new AbortController();
const ended = new Promise((resolve) => ending.signal.addEventListener("abort", resolve));

const die = () => process.kill(process.pid, "SIGKILL");

/** Counts the points before and after each write, and dies at the planned one. */
function mortal(kv) {
  let points = 0;
  let commits = 0;
  const point = () => ++points === plan.diesAt && die();
  const counted =
    (write) =>
    async (...given) => {
      point();
      return await write(...given).finally(point);
    };
  const atomic = kv.atomic.bind(kv);
  kv.put = counted(kv.put.bind(kv));
  kv.atomic = () => {
    const changes = atomic();
    const commit = counted(changes.commit.bind(changes));
    changes.commit = async () => {
      const committed = await commit();
      if (++commits === plan.diesAfterCommit) die();
      return committed;
    };
    return changes;
  };
  return kv;
}

/** Connection errors and lost locks are expected. The test judges by what is stored. */
function quiet(part) {
  return part.on("error", ({ message }) => log("error", { message }));
}

function startProducer() {
  const queue = quiet(new bull.Queue("mail", { connection }));
  const flows = quiet(new bull.FlowProducer({ connection }));
  const add = (opts, fields) => (tag) => queue.add("job", { tag, ...fields }, opts);
  const addFlow = (size, text) => (tag) => {
    const child = (_, index) => ({ name: "child", queueName: "page", data: { tag: `${tag}/${index}`, text } });
    const children = Array.from({ length: size - 1 }, child);
    return flows.add({ name: "parent", queueName: "mail", data: { tag, children: size - 1 }, children });
  };
  const addBulk = (tag) =>
    queue.addBulk(Array.from({ length: 100 }, (_, index) => ({ name: "job", data: { tag: `${tag}/${index}` } })));
  const kinds = {
    plain: [1, add({})],
    delayed: [1, add({ delay: 300 })],
    retried: [1, add({ attempts: 2, backoff: 200 }, { failsOnce: true })],
    large: [1, add({ priority: 3 }, { text: "x".repeat(20_000) })],
    distant: [1, add({ delay: plan.distantMs }, { isDistant: true })],
    unique: [0, add({ deduplication: { id: "one", ttl: plan.distantMs } }, { isUnique: true })],
    bulk: [100, addBulk],
    smallFlow: [4, addFlow(4, "")],
    wideFlow: [80, addFlow(80, "")],
    heavyFlow: [24, addFlow(24, "語".repeat(5_000))],
  };
  const produce = async () => {
    for (const [index, kind] of plan.adds.entries()) {
      const [[size, send], tag] = [kinds[kind], `${plan.name}.${index}`];
      log("adding", { tag, kind, size });
      await send(tag).then(
        () => log("accepted", { tag }),
        ({ message }) => log("refused", { tag, message }),
      );
    }
  };
  return { parts: [queue, flows], done: produce() };
}

let runs = 0;
async function work(job) {
  const { tag, failsOnce, children, text } = job.data;
  log("started", { tag, run: `${job.attemptsMade}/${job.stalledCounter}` });
  if (++runs === plan.diesInJob) die();
  await sleep(Math.random() * 20);
  if (failsOnce && job.attemptsMade === 0) throw new Error("the first attempt fails");
  if (children === undefined) return text?.startsWith("x") ? text : "done";
  // An error would fail the job.
  for (;;) {
    const counts = await job.getDependenciesCount().catch(() => sleep(100));
    if (counts) return counts.processed;
  }
}

function startWorkers() {
  const { stalledInterval } = plan;
  const options = { connection, concurrency: 25, lockDuration: 2_000, stalledInterval, maxStalledCount: 1_000 };
  const parts = ["mail", "page"].map((name) => quiet(new bull.Worker(name, work, { ...options, runRetryDelay: 500 })));
  const live = async () => {
    if (!plan.isImpatient) await Promise.all(parts.map((worker) => worker.waitUntilReady()));
    await (plan.lifeMs === undefined ? ended : sleep(plan.lifeMs));
  };
  return { parts, done: live() };
}

function startListener() {
  const events = quiet(new bull.QueueEvents("mail", { connection }));
  events.on("completed:last", () => log("heard"));
  return { parts: [events], done: ended };
}

process.on("disconnect", () => process.exit(1));
process.on("message", () => ending.abort());
const { parts, done } = { producer: startProducer, worker: startWorkers, listener: startListener }[plan.role]();
log("created");
if (plan.stepAfterMs !== undefined) setTimeout(() => (skewMs = -skewMs), plan.stepAfterMs);
await done;
log("closing");
await Promise.all(parts.map((part) => part.close()));
log("closed");
process.exit(0);
