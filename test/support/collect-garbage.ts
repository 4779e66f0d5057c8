// For tests that something is not kept in memory.
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/** Clears every WeakRef whose target is unreachable. */
export async function collectGarbage(): Promise<void> {
  await setImmediate(); // a WeakRef keeps its target until the end of the task that has used it
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
}
