// One process or thread of shared-faults.test.ts. It counts, adds to a stream, takes a lock, adds
// jobs and works on them, and prints a line of JSON before and after each write, and when it takes
// a job. SIGTERM closes its client, and after SIGINT it ends by itself. A script uses `connect`.
import { writeSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { parentPort, threadId } from "node:worker_threads";
import { connect } from "holdfast";
import { addJob, bullmqBackend } from "holdfast/bullmq";
import { open } from "holdfast/embedded";

// `import` would take twice as long, because it scans every file for its exports.
const { Queue, setDefaultBackendFactory, Worker } = createRequire(import.meta.url)("bullmq");

const [directory, name, form] = process.argv.slice(2);
const timeoutMs = 60_000;
const kv = await (form === "script"
  ? connect(directory, { timeoutMs, connectTimeoutMs: timeoutMs })
  : open(directory, { timeoutMs, shared: true }));
setDefaultBackendFactory(bullmqBackend(kv));
const queue = new Queue("work", { connection: {} });
const short = { lockDuration: 5_000, stalledInterval: 2_000, maxStalledCount: 1_000 };
const worker = new Worker("work", work, { connection: {}, ...short });
for (const emitter of [queue, worker]) emitter.on("error", () => {}); // an outage is expected

const WRITES = {
  count: async () => (await kv.increment("count")).value,
  message: async (id) => void (await kv.stream("feed").add(id)),
  job: async (id) => {
    const commit = kv.atomic().increment(`added:${id}`);
    addJob(commit, queue, "job", id, { attempts: 1_000, removeOnComplete: true });
    await commit.commit();
  },
  // Only a lock that was held all along can be released.
  lock: async () => {
    const lock = await kv.lock("turn", { ttlMs: 2_000, waitMs: 500 }).catch(failIfLate);
    const [from, to] = [await kv.increment("ticks"), await kv.increment("ticks")];
    await lock.release();
    return { token: String(lock.fencingToken), from: from.value, to: to.value };
  },
};
const PAUSE_MS = { count: 80, message: 300, job: 500, lock: 500 };

let ending = "";
for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => (ending = signal));
parentPort?.on("message", (signal) => (ending = signal)).unref();

/** A slow handover or a stall can outlast the lease. That TIMEOUT follows a confirmed write. */
function failIfLate(error) {
  const isLate = error.code === "TIMEOUT" && error.message.includes("longer than ttlMs");
  throw isLate ? Object.assign(new Error(error.message), { outcome: "failed" }) : error;
}

function print(line) {
  writeSync(1, `${JSON.stringify({ ...line, at: Date.now() })}\n`);
}

/** Takes long enough that one worker cannot do all the jobs. */
async function work({ data }) {
  print({ kind: "work", id: data, outcome: "started" });
  await Promise.all([kv.put(`done:${data}`, ""), sleep(150)]);
}

async function repeat(kind) {
  for (let number = 0; ; number++) {
    if (ending) return;
    const id = `${name}-${threadId}-${kind}-${number}`;
    print({ kind, id, outcome: "started" });
    await WRITES[kind](id).then(
      (value) => print({ kind, id, outcome: "confirmed", value }),
      ({ outcome, message }) => print({ kind, id, outcome, message }),
    );
    await sleep(Math.random() * PAUSE_MS[kind]);
  }
}

await Promise.all(Object.keys(WRITES).map(repeat));
await Promise.all([worker.close(), queue.close()]);
if (ending === "SIGTERM" || form === "script") await kv.close();
