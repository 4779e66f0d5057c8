// For tests that something is not kept in memory.
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { until } from "./polling.ts";

const COLLECTED_MS_MAX = 10_000;

/** One full collection. */
export async function collectGarbage(): Promise<void> {
  await setImmediate(); // a WeakRef keeps its target until the end of the task that has used it
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
}

/**
 * Collects until `isGone` sees its WeakRefs cleared. One collection may not do that: V8's background
 * compiler holds on to objects while it optimizes a function.
 */
export async function collected(isGone: () => boolean): Promise<void> {
  await until("the garbage collector", () => collectGarbage().then(isGone), COLLECTED_MS_MAX);
}
