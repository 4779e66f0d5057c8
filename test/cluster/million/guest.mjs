// A second process of the application, which serves requests during million.test.ts. Its code is
// that of the first deploy, so it also has to maintain an index that it does not declare.
//
// It retries nothing: a failed request or a wrong answer ends the process.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "holdfast";
import { open } from "holdfast/embedded";
import { serve } from "./commands.mjs";
import { FIRST_DEPLOY, guestWrite, WARM_UP_WRITES } from "./issues.mjs";

/** Between rounds. It leaves most of the CPU to the step that is measured. */
const PAUSE_MS = 100;

let kv;
let running;
let isStopping = false;
/** Only confirmed ones. */
let writes = 0;
let requests = 0;
/** By the name of the call. */
const slowestMs = new Map();

async function request(issues, call, ...args) {
  const startMs = performance.now();
  const result = await issues[call](...args);
  slowestMs.set(call, Math.max(performance.now() - startMs, slowestMs.get(call) ?? 0));
  requests++;
  return result;
}

async function round(issues) {
  const { kind, issue } = guestWrite(writes);
  const { id, slug, status, created } = issue;
  if (kind === "insert") await request(issues, "insert", issue);
  else if (kind === "update") await request(issues, "update", id, { status });
  else await request(issues, "delete", id);
  writes++;
  const expected = kind === "delete" ? null : issue;
  assert.deepEqual(await request(issues, "get", id), expected);
  assert.deepEqual(await request(issues, "find", "slug", { slug }), expected);
  const { items } = await request(issues, "list", "board", { status }, { from: created, limit: 100 });
  assert.deepEqual(items.find((item) => item.id === id) ?? null, expected);
  assert.ok((await request(issues, "count", "board", { status })) >= items.length);
}

async function keepRunning(issues) {
  for (;;) {
    await sleep(PAUSE_MS);
    if (isStopping) return;
    await round(issues);
  }
}

await serve({
  open: async (options) => {
    kv = await open("./data", { shared: true, ...options });
  },
  connect: async (options) => {
    kv = await connect(options);
  },
  start: async (storedWrites) => {
    const issues = kv.collection("issues", FIRST_DEPLOY);
    writes = storedWrites;
    const warmUpRounds = Math.max(1, WARM_UP_WRITES - writes);
    for (let done = 0; done < warmUpRounds; done++) await round(issues);
    running = keepRunning(issues);
  },
  writes: () => writes,
  /** Since the last report. */
  report: () => {
    const slowest = [...slowestMs].map(([call, ms]) => `${call} ${Math.round(ms)}`);
    const report = `slowest of ${requests} requests, in ms: ${slowest.join(", ")}`;
    requests = 0;
    slowestMs.clear();
    return report;
  },
  stop: async () => {
    isStopping = true;
    await running;
    return writes;
  },
});
await kv.close();
