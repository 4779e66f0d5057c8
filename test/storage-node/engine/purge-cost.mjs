// Measures purges for large-purges.test.ts, and prints a line of JSON for each count of tombstones
// in its arguments. It runs on dist/ in a process of its own: in vitest, the pauses of the garbage
// collector are longer than the steps of a purge.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Control } from "../../../dist/storage-node/core/control.js";
import { digest, list } from "../../../dist/storage-node/core/transfer.js";
import { openDiskEngine } from "../../../dist/storage-node/engine/disk-engine.js";

const SLOT = 7;
const STAMP = [1, 1];
const BATCH = 1_000;
/** One key in so many is alive, so that no single run of removed keys can be skipped. */
const LIVE_EVERY = 500;
const SCHEDSTAT = "/proc/thread-self/schedstat";

function processCpuMs() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Of this thread, where the system says. The garbage collector and LMDB have others. */
function threadCpuMs() {
  return existsSync(SCHEDSTAT) ? Number.parseInt(readFileSync(SCHEDSTAT, "latin1"), 10) / 1e6 : processCpuMs();
}

async function openEngine(directory) {
  const reports = new EventEmitter();
  let durable = 0;
  const events = {
    durable: (position) => reports.emit("durable", (durable = position)),
    failed: assert.ifError,
  };
  const engine = await openDiskEngine({ directory, events, log: () => {} });
  const append = async (records) => {
    for (const position = engine.append(records); durable < position;) await once(reports, "durable");
  };
  return { engine, append };
}

function writeOf(n) {
  const version = [1, n + 1];
  const record = { version, origin: version, value: n % LIVE_EVERY === 0 ? "job" : null, operation: "", expiresAt: 0 };
  return { type: "write", slot: SLOT, key: `queue~${String(n).padStart(9, "0")}`, record };
}

/** Leaves the tombstones in the table, and a purge of them in the log. */
async function prepare(directory, count) {
  const { engine, append } = await openEngine(directory);
  await append([{ type: "role", slots: [SLOT], role: "member", stamp: STAMP, wipe: false }]);
  for (let start = 0; start < count; start += BATCH)
    await append(Array.from({ length: BATCH }, (_, index) => writeOf(start + index)));
  await engine.checkpoint();
  await append([{ type: "purge", slot: SLOT, upTo: [1, count] }]);
  await engine.crash();
}

/** The cost of the whole purge, and its longest iteration beside comparisons and listings. */
async function measure(directory) {
  const { engine } = await openEngine(directory);
  const [begun, control, before] = [processCpuMs(), new Control(engine), engine.counts(SLOT).tombstones];
  const request = { slots: [SLOT], stamps: [STAMP] };
  let [longestMs, last, ticks] = [0, threadCpuMs(), 0];
  const timer = setInterval(() => {
    longestMs = Math.max(longestMs, threadCpuMs() - last);
    last = threadCpuMs();
    if (++ticks % 100 !== 0) return;
    digest(engine, control, { op: "digest", ...request });
    list(engine, control, { op: "list", ...request, limit: 250 });
  }, 1);
  while (engine.purging.length > 0) await sleep(20);
  await engine.checkpoint();
  clearInterval(timer);
  const cost = { cpuMs: Math.round(processCpuMs() - begun), longestMs: Math.round(longestMs) };
  const left = engine.counts(SLOT).tombstones;
  await engine.close();
  return { before, left, ...cost };
}

for (const count of process.argv.slice(2)) {
  await prepare(count, Number(count));
  console.log(JSON.stringify(await measure(count)));
  rmSync(count, { recursive: true });
}
