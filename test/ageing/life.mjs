// Ages one store in the working directory, for ageing.slow.test.ts. It takes a `Plan` as JSON, and
// prints a `Sample` for each minute of its fast clock. It ends with 1 as soon as the data is wrong.
import { advanceDate, monotonicMs } from "./fast-clock.mjs";
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { fileURLToPath } from "node:url";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
// Not through the package's bundle, which the fast clock and the small limits do not reach.
import { connect } from "../../dist/shared/client/client.js";
import { open } from "../../dist/coordinator/embedded/embedded.js";
import { startCluster } from "../../dist/coordinator/testing/cluster.js";
import { FolderSink } from "../../dist/coordinator/backup/folder-sink.js";
import { stateAt } from "../../dist/coordinator/backup/folder/point-in-time.js";
import { FolderReader } from "../../dist/coordinator/backup/folder/reader.js";
import { Follower } from "../../dist/coordinator/backup/follower.js";
import { finderAt } from "../../dist/shared/client/connection/discovery.js";
import { HEARTBEAT_MS, SLOTS } from "../../dist/shared/limits.js";
import { sleep } from "../../dist/shared/process/timers.js";
import { realFiles } from "../../dist/storage-node/engine/wal/files.js";
import { NodeServer } from "../../dist/storage-node/server.js";
import { Application, Model } from "./workload.mjs";

/** @type {import("./oracle.ts").Plan} */
const plan = JSON.parse(process.argv[2]);
const MINUTE_MS = 60_000;
const STEP_MS = 800;
/** For the comparison with the model, and for the heap. Both take long. */
const CHECK_EVERY_MINUTES = 4;
/** The engine scales its limits to the volume: a memtable has 1 MiB, or 2 MiB in a cluster. */
const VOLUME_BYTES = 16 * 1024 * 1024;
const PATIENT = { timeoutMs: 60_000 };
const BACKUPS = "backups";
const SHORT_RUN = fileURLToPath(new URL("short-run.mjs", import.meta.url));
const ENDINGS = ["exit", "throw", "SIGTERM", "SIGKILL"];
const REFERENCE_ROWS = Array.from({ length: 50 }, (_, index) => [`key:${index}`, { index, text: "reference" }]);

// The nodes, and what can be measured at them.

/** By data directory. @type {Map<string, {server: NodeServer, deletes: number}>} */
const nodes = new Map();
const startNode = NodeServer.start.bind(NodeServer);
NodeServer.start = async (options) => {
  const files = { ...realFiles, volumeBytes: () => Promise.resolve(VOLUME_BYTES) };
  const server = await startNode({ ...options, engine: { ...options.engine, files } });
  const node = { server, deletes: 0 };
  // Only the log sees all deletes: those of the application, of BullMQ, and of the expiry sweep.
  const append = server.engine.append.bind(server.engine);
  server.engine.append = (records) => {
    for (const { type, record } of records) if (type === "write" && record.value === null) node.deletes++;
    return append(records);
  };
  nodes.set(options.dataDirectory, node);
  return server;
};

/** Asks the engine, because a client's read would delete the key. @param {NodeServer} server */
function overdueKeys({ engine }) {
  const time = Date.now() - MINUTE_MS;
  let keys = 0;
  for (let slot = 0; slot < SLOTS; slot++) keys += engine.expired(slot, time, 1_000).length;
  return keys;
}

/** A checkpoint may delete a file meanwhile. @param {string} folder */
function bytesIn(folder) {
  const names = fs.readdirSync(folder, { recursive: true, encoding: "utf8" });
  return names.reduce((sum, name) => sum + (fs.statSync(`${folder}/${name}`, { throwIfNoEntry: false })?.size ?? 0), 0);
}

function cpuMs() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** The CPU time of a constant piece of work. */
function referenceMs() {
  const before = cpuMs();
  for (let round = 0; round < 4; round++) new Map(JSON.parse(JSON.stringify(REFERENCE_ROWS))).clear();
  return cpuMs() - before;
}

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc");

function heapBytes() {
  collectGarbage();
  collectGarbage(); // the buffers of the first one are freed in the background until now
  const { used_heap_size: used, external_memory: external } = getHeapStatistics();
  return used + external;
}

/** @param {Partial<import("./oracle.ts").Sample>} work */
async function printSample(work) {
  const most = (of) => Math.max(...[...nodes].map(([directory, node]) => of(node, directory)));
  const backups = plan.keepMs === undefined ? [] : await new FolderReader(BACKUPS).files();
  /** @type {import("./oracle.ts").Sample} */
  const sample = {
    ...work,
    deletes: most(({ deletes }) => deletes),
    tombstones: most(({ server }) => server.status().tombstones),
    overdueKeys: most(({ server }) => overdueKeys(server)),
    diskBytes: most((_, directory) => bytesIn(directory)),
    descriptors: fs.readdirSync("/dev/fd").length,
    backupBytes: backups.length === 0 ? 0 : bytesIn(BACKUPS),
    backupAgeMs: backups.length === 0 ? 0 : Date.now() - backups[0].from,
  };
  for (const node of nodes.values()) node.deletes = 0;
  fs.writeSync(1, `${JSON.stringify(sample)}\n`);
}

// The life of the store.

/** @param {string[]} addresses @returns {() => Promise<void>} stops it */
function follow(addresses) {
  const [finder, stopping] = [finderAt(addresses, {}), new AbortController()];
  const sink = new FolderSink(BACKUPS, plan.keepMs, assert.fail);
  const following = new Follower(finder, sink, "ageing", assert.fail).run(stopping.signal);
  return async () => {
    stopping.abort();
    await following;
    await sink.finishMerge();
    await Promise.all([sink.close(), finder.close()]);
  };
}

async function* backupEntries() {
  const { entries } = await stateAt(BACKUPS, Infinity, Date.now());
  for await (const { key, value } of entries()) yield { key, text: value };
}

/** Starts the store, the application and the follower. */
async function start() {
  const cluster = plan.nodes === undefined ? undefined : await startCluster({ nodes: plan.nodes });
  const kv = await (cluster ? connect(cluster.addresses, PATIENT) : open("data", { ...PATIENT, port: plan.port }));
  const application = new Application(kv, model, random);
  await application.prepare();
  const stopFollower = plan.keepMs === undefined ? undefined : follow(cluster?.addresses ?? [`127.0.0.1:${plan.port}`]);
  const stop = async () => {
    await application.close();
    if (stopFollower) {
      await sleep(5_000); // on this clock, the follower has then marked the last write
      await stopFollower();
    }
    await kv.close();
    await cluster?.close();
  };
  return { application, stop };
}

/** @param {number} runs @returns {import("./oracle.ts").CrashLoop} */
function crashLoop(runs) {
  const most = { bytes: 0, logFiles: 0 };
  for (let run = 0; run < runs; run++) {
    const ending = ENDINGS[Math.floor(random() * ENDINGS.length)];
    const startedAt = performance.now();
    spawnSync(process.execPath, [SHORT_RUN, ending, String(Date.now())], { env: { ...process.env, NODE_OPTIONS: "" } });
    advanceDate(performance.now() - startedAt);
    model.shortRuns++;
    const logFiles = fs.readdirSync("data/up/A").filter((name) => name.startsWith("log-")).length;
    most.logFiles = Math.max(most.logFiles, logFiles);
    most.bytes = Math.max(most.bytes, bytesIn("data"));
  }
  return most;
}

/** @param {Application} application @returns {Promise<number>} the median of `referenceMs` */
async function workForAMinute(application) {
  const references = [];
  for (let dueAtMs = monotonicMs(); references.length < MINUTE_MS / STEP_MS;) {
    await application.step();
    references.push(referenceMs());
    await sleep((dueAtMs += STEP_MS) - monotonicMs());
  }
  return references.sort((a, b) => a - b)[references.length >> 1];
}

/** Park and Miller's generator. */
let seed = (plan.seed % 2_147_483_646) + 1;
const random = () => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647;
const model = new Model();
const quarter = plan.minutes / 4;
const heapBytesOfCode = heapBytes();
let running;

for (let minute = 0; minute < plan.minutes; minute++) {
  const crashes = plan.shortRuns !== undefined && minute % quarter === 2 ? crashLoop(plan.shortRuns) : undefined;
  const [cpuBefore, stepsBefore] = [cpuMs(), model.steps];
  // Each quarter has the same events, so that they can be compared.
  if (plan.jumpMs !== undefined && (plan.isShortLived || minute % quarter === 0)) {
    advanceDate(plan.jumpMs);
    await sleep(2 * HEARTBEAT_MS); // until a leader notices, it counts a TTL from the old date
  }
  running ??= await start();
  const { application } = running;
  const burstJobs = minute % quarter === 1 ? (plan.burstJobs ?? 0) : 0;
  const [reference] = await Promise.all([workForAMinute(application), burstJobs > 0 && application.burst(burstJobs)]);
  const work = {
    operations: model.steps - stepsBefore + burstJobs,
    cpuMs: cpuMs() - cpuBefore,
    referenceMs: reference,
  };
  const isChecked = (minute + 1) % CHECK_EVERY_MINUTES === 0;
  await printSample({ ...work, crashes, heapBytes: isChecked ? heapBytes() - heapBytesOfCode : undefined });
  if (isChecked) await application.check();
  const isLast = minute === plan.minutes - 1;
  if (!isLast && !plan.isShortLived) continue;
  await running.stop();
  running = undefined;
}
if (plan.keepMs !== undefined) await model.check(backupEntries());
process.exit(0);
