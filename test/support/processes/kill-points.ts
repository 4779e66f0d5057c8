// Kills a program just before one of the system calls with which it changes a file.
//
// A first run under strace lists those calls. In a later run, strace sends SIGKILL at one of them.
// strace counts the calls of each thread, so the thread pool gets only one. A run may take another
// course than the first, and never reach the call: `wasKilled` tells.
import path from "node:path";

const ON_DESCRIPTOR = ["write", "writev", "pwrite64", "pwritev", "ftruncate", "fallocate", "fchmod"];
/** Some processors only have the forms with `at`. */
const ON_NAME = ["mkdir", "rename", "link", "symlink", "unlink"].flatMap((name) => [name, `${name}at`]);
const CALLS = [...ON_DESCRIPTOR, ...ON_NAME, "renameat2", "chmod", "fchmodat", "openat", "bind"];
/** Names with a pid or a descriptor. They differ in each run. */
const UNSTABLE = /\.\d+\.new$|^\/proc\/self\/fd\//;

export interface KillPoint {
  readonly call: string;
  /** Relative to the working directory, if it is below it. */
  readonly file: string;
  /** Counts the thread's calls of this name: on this file, or on any if its name is unstable. */
  readonly nth: number;
}

function strace(trace: string, calls: readonly string[]): string[] {
  const traced = `trace=${calls.map((call) => `?${call}`).join(",")}`;
  // With -D the command is our child, and gets our signals.
  return ["strace", "-D", "-f", "-y", "-s", "0", "-E", "UV_THREADPOOL_SIZE=1", "-e", traced, "-o", trace];
}

/** The command in front of the first run. @param trace Where to write the trace */
export function listingCalls(trace: string): string[] {
  return strace(trace, CALLS);
}

/** The command in front of a later run. @param folder Its working directory */
export function killingAt({ call, file, nth }: KillPoint, folder: string, trace: string): string[] {
  const only = UNSTABLE.test(file) ? [] : ["-P", file, "-P", path.resolve(folder, file)];
  return [...strace(trace, [call]), ...only, "-e", `inject=${call}:signal=KILL:when=${nth}`];
}

/** Kills a process at its first call of one of these names, on any file. */
export function killingAtFirst(calls: readonly string[], trace: string): string[] {
  return [...strace(trace, calls), "-e", `inject=${calls.map((call) => `?${call}`).join(",")}:signal=KILL`];
}

/** Whether a process died within a traced call. */
export function wasKilled(trace: string): boolean {
  return /= \?$/m.test(trace);
}

/**
 * The calls that change a file below the working directory. Calls of several threads that strace
 * cannot tell apart are one point.
 * @param trace Of the first run
 */
export function killPoints(trace: string, folder: string): KillPoint[] {
  const counts = new Map<string, number>();
  const count = (key: string): number => counts.set(key, (counts.get(key) ?? 0) + 1).get(key) as number;
  const points = new Map<string, KillPoint>();
  for (const { 1: thread, 2: call = "", 3: rest = "", index } of trace.matchAll(/^(\d+)\s+(\w+)\((.*)$/gm)) {
    const file = fileOf(call, rest).replace(`${folder}/`, "");
    const [onAny, onFile] = [count(`${thread} ${call}`), count(`${thread} ${call} ${file}`)];
    const isOurs = UNSTABLE.test(file) || /^[\w.][^:]*$/.test(file);
    if (!isOurs || (call === "openat" && !/O_CREAT|O_TRUNC/.test(rest)) || hasFailed(trace.slice(index))) continue;
    if (UNSTABLE.test(file)) points.set(`${call} #${onAny}`, { call, file, nth: onAny });
    else points.set(`${call} ${file} #${onFile}`, { call, file, nth: onFile });
  }
  return [...points.values()];
}

/** The result of a call is on a later line if another thread came in between. */
function hasFailed(fromCall: string): boolean {
  const thread = Number.parseInt(fromCall);
  return new RegExp(`^${thread} .*\\) += (\\S+)`, "m").exec(fromCall)?.[1] === "-1";
}

/** Of two names, the one that strace filters by. Empty for an address that is no file. */
function fileOf(call: string, given: string): string {
  if (ON_DESCRIPTOR.includes(call)) return /^\d+<(.*?)>/.exec(given)?.[1] ?? "";
  if (call === "bind") return /sun_path="(\/proc\/.*?)"/.exec(given)?.[1] ?? "";
  return [...given.matchAll(/"(.*?)"/g)].at(call.startsWith("symlink") ? 1 : 0)?.[1] ?? "";
}
