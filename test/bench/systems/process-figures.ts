// Reads CPU time, memory and disk usage of processes from /proc. On other systems than Linux the
// figures are 0.
import { existsSync, readdirSync, readFileSync } from "node:fs";

/** The processes of a store. Several processes can have the same role, such as `nodes`. */
export type Roles = readonly { readonly role: string; readonly pid: number }[];

/** Unit of the CPU times in /proc. The kernel always reports them in 1/100 s. */
const TICKS_A_SECOND = 100;
const USER_TICKS = 11;

/** User and system time of all threads and ended children, in seconds. 0 if it cannot be read. */
export function cpuSeconds(pid: number): number {
  const { ticks, reaped } = statOf(pid);
  return (ticks + reaped) / TICKS_A_SECOND;
}

/** CPU seconds that all other processes have used, without the descendants of this one. */
export function othersSeconds(): number {
  const processes = new Map(allProcesses().map((pid) => [pid, statOf(pid)]));
  const isOwn = (pid: number): boolean => pid === process.pid || (pid > 1 && isOwn(processes.get(pid)?.parent ?? 0));
  const ticks = [...processes].map(([pid, { ticks, reaped }]) => (isOwn(pid) ? 0 : ticks + reaped));
  return ticks.reduce((sum, one) => sum + one, 0) / TICKS_A_SECOND;
}

export function childrenOf(parent: number): number[] {
  return allProcesses().filter((pid) => statOf(pid).parent === parent);
}

function allProcesses(): number[] {
  return (existsSync("/proc/stat") ? readdirSync("/proc") : []).map(Number).filter(Number.isInteger);
}

/** CPU time in ticks. `reaped` is that of children that have ended. */
function statOf(pid: number): { readonly parent: number; readonly ticks: number; readonly reaped: number } {
  const text = read(`/proc/${pid}/stat`);
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" "); // after the name, which may have spaces
  const [user = 0, system = 0, userOfChildren = 0, systemOfChildren = 0] = fields.slice(USER_TICKS).map(Number);
  return { parent: Number(fields[1]), ticks: user + system, reaped: userOfChildren + systemOfChildren };
}

/** CPU seconds of all processes of each role. */
export function cpuByRole(roles: Roles): Readonly<Record<string, number>> {
  const seconds: Record<string, number> = {};
  for (const { role, pid } of roles) seconds[role] = (seconds[role] ?? 0) + cpuSeconds(pid);
  return seconds;
}

/** Microseconds per operation, from two results of `cpuByRole`. */
export function cpuMicros(
  before: Readonly<Record<string, number>>,
  after: Readonly<Record<string, number>>,
  operations: number,
): Record<string, number> {
  const micros = (role: string): number => ((after[role] ?? 0) - (before[role] ?? 0)) * 1e6;
  return Object.fromEntries(Object.keys(after).map((role) => [role, micros(role) / Math.max(1, operations)]));
}

/** Resident memory in MiB. 0 if it cannot be read. */
export function residentMiB(pid: number): number {
  return statusMiB(pid, "VmRSS");
}

/** Peak of the resident memory in MiB. 0 if it cannot be read. */
export function peakMiB(pid: number): number {
  return statusMiB(pid, "VmHWM");
}

/** The resident memory without mapped files, such as a node's table, in MiB. */
export function privateMiB(pid: number): number {
  return statusMiB(pid, "RssAnon");
}

/** The resident pages of mapped files in MiB. They are page cache, which the kernel can evict. */
export function mappedMiB(pid: number): number {
  return statusMiB(pid, "RssFile");
}

function statusMiB(pid: number, field: string): number {
  return Number(new RegExp(`^${field}:\\s+(\\d+) kB`, "m").exec(read(`/proc/${pid}/status`))?.[1] ?? 0) / 1_024;
}

function read(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return ""; // the process has ended, or this is not Linux
  }
}
