// Imitates the CPU limit of a container, without privileges: a process that has used its share is
// stopped until it has earned more. It counts all threads, as Linux's cgroups do.
import fs from "node:fs";
import type { NodeProcess } from "./node-process.ts";

const POLL_MS = 5;
/** A process can save its share of this time, the default period of a cgroup. */
const PERIOD_MS = 100;

/** @param share Of one core. */
export function limitCpu({ child }: NodeProcess, share: number): Disposable {
  let used = cpuMs(child.pid) ?? 0;
  let at = performance.now();
  let creditMs = 0;
  const timer = setInterval(() => {
    const [now, usedNow] = [performance.now(), cpuMs(child.pid) ?? used];
    creditMs = Math.min(PERIOD_MS * share, creditMs + (now - at) * share - Math.max(0, usedNow - used));
    [at, used] = [now, usedNow];
    child.kill(creditMs < 0 ? "SIGSTOP" : "SIGCONT");
  }, POLL_MS);
  return {
    [Symbol.dispose]() {
      clearInterval(timer);
      child.kill("SIGCONT");
    },
  };
}

/** Undefined if the process or one of its threads has just ended. */
function cpuMs(pid: number | undefined): number | undefined {
  const tasks = `/proc/${pid}/task`;
  try {
    const nanoseconds = fs
      .readdirSync(tasks)
      .map((id) => parseInt(fs.readFileSync(`${tasks}/${id}/schedstat`, "utf8")));
    return nanoseconds.reduce((sum, each) => sum + each, 0) / 1e6;
  } catch {
    return undefined;
  }
}
