// CPU time, which tests may assert: unlike real time, it does not grow while other processes run.
import { existsSync, readFileSync } from "node:fs";

const SCHEDSTAT = "/proc/thread-self/schedstat";
const hasSchedstat = existsSync(SCHEDSTAT);

export function processCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Without the threads of V8's compiler and collector, where the system says. */
export function threadCpuMs(): number {
  const allThreadsMs = processCpuMs(); // also makes Linux update the figure of this thread
  return hasSchedstat ? Number.parseInt(readFileSync(SCHEDSTAT, "latin1"), 10) / 1e6 : allThreadsMs;
}
