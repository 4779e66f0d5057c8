// Measures bulk work on records: elapsed time, CPU time, memory and disk. It needs Linux, and zod in
// HOLDFAST_CLIENTS.
//
//   node test/bench/bulk/measure.mjs <built checkout> <folder> <records> <step>...
//
// Each step is a process, whose start counts. The folder keeps the store, so another build can
// continue with a copy of it. `up` starts three nodes on the default ports, for the steps after it.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";

const SAMPLE_MS = 50;
const TICKS_PER_SECOND = 100;
const APPLICATION = fileURLToPath(new URL("application.mjs", import.meta.url));
const APPLICATION_STEPS = ["load", "build", "rewrite", "check", "all", "prune", "clear", "close"];
const COMMANDS = {
  backup: ["backup", "backup", "--cluster-file", "data/up/cluster.json"],
  restore: ["restore", "backup", "--into", "data"],
  compact: ["compact", "data"],
  up: ["up", "--nodes", "3", "--detach"],
};

const known = [...APPLICATION_STEPS, ...Object.keys(COMMANDS)];
const [checkout, given, records, ...steps] = process.argv.slice(2);
if (steps.length === 0 || !steps.every((step) => known.includes(step))) {
  console.error(`usage: measure.mjs <built checkout> <folder> <records> <step>...\nsteps: ${known.join(" ")}`);
  process.exit(2);
}
fs.mkdirSync(given, { recursive: true });
const folder = fs.realpathSync(given);
const runtime = path.resolve(checkout, "runtime");

async function run(...words) {
  const child = spawn(process.execPath, words, { cwd: folder, stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (output += chunk));
  const [status] = await once(child, "close");
  if (status !== 0) throw new Error(output);
  return output;
}

/** The processes that work in the folder. */
function processes() {
  return fs.readdirSync("/proc").flatMap((pid) => {
    try {
      if (!/^\d+$/.test(pid) || fs.readlinkSync(`/proc/${pid}/cwd`) !== folder) return [];
      const status = fs.readFileSync(`/proc/${pid}/status`, "latin1");
      const miB = (name) => Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(status)?.[1] ?? 0) / 1024;
      return [{ cpuSeconds: cpuSecondsOf(pid), residentMiB: miB("VmRSS"), anonymousMiB: miB("RssAnon") }];
    } catch {
      return []; // it has ended, or belongs to another user
    }
  });
}

/** @param from 11 for the process itself, 13 for its children that have ended. */
function cpuSecondsOf(pid, from = 11) {
  const fields = fs.readFileSync(`/proc/${pid}/stat`, "latin1").split(") ")[1].split(" ");
  return (Number(fields[from]) + Number(fields[from + 1])) / TICKS_PER_SECOND;
}

function totalCpuSeconds() {
  return processes().reduce((sum, { cpuSeconds }) => sum + cpuSeconds, cpuSecondsOf("self", 13));
}

function diskMiB(name) {
  const directory = path.join(folder, name);
  const files = fs.readdirSync(directory, { recursive: true }).map((file) => path.join(directory, file));
  const blocks = files.map((file) => fs.lstatSync(file, { throwIfNoEntry: false })?.blocks ?? 0);
  return blocks.reduce((sum, count) => sum + count, 0) / 2048;
}

async function measure(step, access) {
  const peak = { residentMiB: 0, anonymousMiB: 0 };
  const timer = setInterval(() => {
    for (const usage of processes()) for (const name in peak) peak[name] = Math.max(peak[name], usage[name]);
  }, SAMPLE_MS);
  const [startMs, cpuBefore] = [performance.now(), totalCpuSeconds()];
  const words = COMMANDS[step]
    ? [runtime, ...COMMANDS[step]]
    : [APPLICATION, path.resolve(checkout), access, step, records];
  const output = await run(...words).finally(() => clearInterval(timer));
  const figures = [
    `${((performance.now() - startMs) / 1_000).toFixed(1)} s`,
    `CPU ${(totalCpuSeconds() - cpuBefore).toFixed(1)} s`,
    `memory ${peak.anonymousMiB.toFixed(0)} MiB (${peak.residentMiB.toFixed(0)} with mapped files)`,
    `disk ${diskMiB(step === "backup" ? "backup" : "data").toFixed(0)} MiB`,
    `load ${os.loadavg()[0].toFixed(1)}`,
    ...(step === "close" ? [output.trim()] : []),
  ];
  console.log(`${`${access} ${step}`.padEnd(16)} ${figures.join(", ")}`);
}

let access = "open";
try {
  for (const step of steps) {
    if (step === "restore") fs.rmSync(path.join(folder, "data"), { recursive: true, force: true });
    if (step === "up") access = "cluster";
    await measure(step, access);
  }
} finally {
  if (access === "cluster") await run(runtime, "down");
}
