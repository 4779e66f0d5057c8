// Lets one process install or build at a time. If several commands are started on a fresh clone,
// one does the work and the others wait.
//
// The lock is a folder of numbered files. The one with the highest number names the holders:
// a process, and possibly its npm or tsc, which may outlive it. If all of them are dead, the lock
// is free.
//
// To take the lock, a process creates the file with the next number. Only one process can create a
// given file, so two can never take over from the same dead holder. The highest file is never
// deleted, so no number is used twice.
//
// The lock does not work between machines that share the folder. At worst, both build.

import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";

const POLL_MS = 100;
/** After this time the holder must be stuck, or its process id belongs to another process. */
const HELD_MS_MAX = 15 * 60_000;
/** An unreadable file is just being written. After this time, its writer must have been killed. */
const WRITING_MS_MAX = 3_000;

/**
 * Runs `work` while holding the lock.
 * @template T
 * @param {string} folder Is created if it is missing.
 * @param {() => void} onWait Called once if another process holds the lock.
 * @param {(lock: {guard(childPid: number | undefined): void}) => Promise<T>} work The lock also
 *   stays held while the process that is passed to `guard` runs.
 * @returns {Promise<T>}
 */
export async function withLock(folder, onWait, work) {
  let waits = false;
  let file = tryAcquire(folder);
  while (file === null) {
    if (!waits) onWait();
    waits = true;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    file = tryAcquire(folder);
  }
  const own = file;
  try {
    return await work({ guard: (childPid) => writeHolder(own, [process.pid, childPid]) });
  } finally {
    writeFileSync(own, JSON.stringify({ holders: [] }));
  }
}

/**
 * @param {string} folder
 * @returns {string | null} Our lock file, or null if another process holds the lock.
 */
function tryAcquire(folder) {
  mkdirSync(folder, { recursive: true });
  const last = highest(folder);
  if (last > 0 && isHeld(path.join(folder, String(last)))) return null;
  const own = path.join(folder, String(last + 1));
  try {
    writeHolder(own, [process.pid], "wx");
  } catch (error) {
    if (error.code === "EEXIST" || error.code === "ENOENT") return null; // another waiter was quicker
    throw error;
  }
  if (highest(folder) !== last + 1) {
    // Meanwhile others have taken and released the lock, and deleted the file with our number.
    rmSync(own, { force: true });
    return null;
  }
  for (const number of numbers(folder)) {
    if (number < last + 1) rmSync(path.join(folder, String(number)), { force: true });
  }
  return own;
}

/** @param {string} folder @returns {number[]} */
function numbers(folder) {
  return readdirSync(folder)
    .map(Number)
    .filter((number) => Number.isSafeInteger(number));
}

/** @param {string} folder */
function highest(folder) {
  return numbers(folder).reduce((max, number) => Math.max(max, number), 0);
}

/** @param {string} file @param {(number | undefined)[]} pids @param {"w" | "wx"} [flag] */
function writeHolder(file, pids, flag = "w") {
  const holders = pids.filter((pid) => pid !== undefined).map((pid) => ({ pid, started: startOf(pid) }));
  writeFileSync(file, JSON.stringify({ holders }), { flag });
}

/** @param {string} file */
function isHeld(file) {
  const age = ageMs(file);
  if (age > HELD_MS_MAX) return false;
  try {
    const { holders } = JSON.parse(readFileSync(file, "utf8"));
    return holders.some(isAlive);
  } catch {
    return age < WRITING_MS_MAX;
  }
}

/** @param {string} file */
function ageMs(file) {
  const stat = statSync(file, { throwIfNoEntry: false });
  return stat === undefined ? 0 : Date.now() - stat.mtimeMs;
}

/** @param {{pid: number, started: string | null}} holder */
function isAlive({ pid, started }) {
  try {
    process.kill(pid, 0);
  } catch (error) {
    if (error.code === "ESRCH") return false; // EPERM: it is alive and belongs to another user
  }
  const now = startOf(pid);
  return started === null || now === null || now === started;
}

/**
 * When a process started. This shows whether a new process has got the id of the old one.
 * @param {number} pid
 * @returns {string | null} Null on systems without /proc.
 */
function startOf(pid) {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return fields[0] === "Z" ? "dead" : (fields[19] ?? null); // a zombie holds nothing
  } catch {
    return null;
  }
}
