// An application that treats its store badly, for hostile-host.test.ts. It takes a program as JSON,
// and ends with 1 as soon as an operation fails or a result is wrong.
//
// The host blocks with `Atomics.wait` and with reads of a named pipe, so it needs no CPU.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import fs from "node:fs";
import { createRequire } from "node:module";
import { setImmediate as nextIteration, setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { bullmqBackend } from "holdfast/bullmq";
import { open } from "holdfast/embedded";

// `import` would take twice as long, because it scans every file for its exports.
const { Queue, Worker } = createRequire(import.meta.url)("bullmq");

const PATIENT = { timeoutMs: 60_000 };
const THREADS = 4;
/** More than the log writes without a thread. */
const LARGE = "x".repeat(300_000);
const read = promisify(fs.read);
const children = [];

// The work. Each kind counts what was confirmed, across all sessions.

const confirmed = { put: 0, transaction: 0, stream: 0, queue: 0 };
const finishedJobs = new Set();
/** While the host goes on until the work has advanced, the work does not pause. */
let hurries = 0;
let isOpening = false;

function workOn(kv) {
  const stream = kv.stream("events");
  const reader = stream.read({ after: confirmed.stream });
  const messages = reader[Symbol.asyncIterator]();
  const backend = bullmqBackend(kv);
  const queue = new Queue("jobs", { connection: {} }, backend);
  const finish = async ({ data }) => void finishedJobs.add(data);
  const worker = new Worker("jobs", finish, { connection: {}, lockDuration: 300_000 }, backend);
  for (const emitter of [queue, worker]) emitter.on("error", assert.ifError);
  const steps = {
    async put(count) {
      await kv.put("latest", `${count}${LARGE}`);
      assert.equal(parseInt((await kv.get("latest")).text()), count);
    },
    async transaction(count) {
      await kv.transaction(async (tx) => {
        assert.equal(Number((await tx.get("left"))?.text() ?? 0), count - 1);
        tx.put("left", String(count));
        tx.increment("right", -1);
      });
    },
    async stream(count) {
      await stream.add(count);
      assert.equal((await messages.next()).value.value, count);
    },
    async queue(count) {
      await queue.add("job", count);
      while (!finishedJobs.has(count)) await sleep(10);
    },
  };
  let isOver = false;
  const loops = Object.entries(steps).map(async ([kind, step]) => {
    do {
      await step(confirmed[kind] + 1);
      confirmed[kind]++;
      if (hurries === 0) await sleep(200);
    } while (!isOver);
  });
  return async () => {
    isOver = true;
    await Promise.all(loops);
    await Promise.all([reader.close(), worker.close(), queue.close()]);
  };
}

/**
 * Repeats an act until the store is open, or every kind of work has advanced. Work that starves runs
 * into its timeout.
 */
async function untilAdvanced(act) {
  const before = { ...confirmed };
  const hasAdvanced = () => Object.keys(confirmed).every((kind) => confirmed[kind] > before[kind]);
  const isDone = isOpening ? () => !isOpening : hasAdvanced;
  hurries++;
  while (!isDone()) await act();
  hurries--;
}

// The host.

async function block(ms) {
  await nextIteration();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

let pipes = 0;

/** Resolves as it frees the threads, so the next call queues right behind what has waited. */
async function fillThreads(ms) {
  const name = `pipe-${++pipes}`;
  execFileSync("mkfifo", [name]);
  const pipe = fs.openSync(name, "r+");
  const reads = Array.from({ length: THREADS }, () => read(pipe, Buffer.alloc(1), 0, 1, null));
  void Promise.all(reads).then(() => fs.closeSync(pipe));
  await sleep(ms);
  fs.writeSync(pipe, "x".repeat(THREADS));
}

let others = 0;

const ACTS = {
  block,
  fillThreads,
  longIterations: (ms) => untilAdvanced(() => block(ms)),
  slowThreads: (ms) => untilAdvanced(() => fillThreads(ms)),
  /** It outlives the session, and must not keep the directory locked. */
  startChild: async () => void children.push(spawn("cat", { stdio: ["pipe", "ignore", "ignore"] })),
  async openOther() {
    const directory = `other-${++others}`;
    for (const count of [1, 2]) {
      const other = await open(directory, PATIENT);
      assert.equal((await other.increment("count")).value, count);
      await other.close();
    }
  },
};

const perform = (acts) => Promise.all(acts.map(([name, ms]) => ACTS[name](ms)));

for (const { whileOpening, whileWorking, whileClosing } of JSON.parse(process.argv[2])) {
  isOpening = true;
  const opening = open("data", PATIENT).finally(() => (isOpening = false));
  const [kv] = await Promise.all([opening, perform(whileOpening)]);
  const stop = workOn(kv);
  for (const acts of whileWorking) await perform(acts);
  await stop();
  assert.equal((await kv.get("right")).text(), String(-confirmed.transaction));
  await Promise.all([kv.close(), perform(whileClosing)]);
}
for (const child of children) child.stdin.end();
console.log(JSON.stringify(confirmed));
