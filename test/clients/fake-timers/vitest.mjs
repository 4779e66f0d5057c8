// program.cjs in Vitest. With EARLY, the fakes are there before the library loads.
import { test, vi } from "vitest";
import { runPrograms } from "./program.cjs";

const fakes = {
  install: () => vi.useFakeTimers(),
  remove: () => vi.useRealTimers(),
  advance: (ms) => vi.advanceTimersByTime(ms),
  runAll: () => vi.runAllTimers(),
  count: () => vi.getTimerCount(),
};
const isEarly = process.env.EARLY === "1";
if (isEarly) fakes.install();
const { KvError } = await import("holdfast");
const { open } = await import("holdfast/embedded");
const { startCluster } = await import("holdfast/testing");

test("fake timers change nothing", () => runPrograms({ KvError, open, startCluster }, fakes, isEarly));
