// The load process: runs workloads against one store at a time and measures them. It is a process
// of its own so that its CPU time can be measured separately. Its parent sends orders over the channel of
// `fork`, and it exits when the parent does.
import { getHeapSpaceStatistics } from "node:v8";
import { measureCollection } from "../collections/calls.ts";
import { measureCall } from "../everyday/calls.ts";
import type { Caller } from "./caller.ts";
import { ClosedLoop, type LoadRun } from "./closed-loop.ts";
import { openDriver, type Target } from "../systems/driver.ts";
import { measureJobs } from "./jobs-load.ts";
import type { FromLoad, Measured, ToLoad } from "./load-process.ts";
import { measureMessages } from "./messages-load.ts";
import { OpenLoop } from "./open-loop.ts";
import { measureStream } from "./streams-load.ts";
import { keyOf, valueOf, workload } from "./workload.ts";

/** Limits of what is in flight while keys are written for the first time. */
const FILL_IN_FLIGHT = 512;
const FILL_BYTES = 8 * 1024 * 1024;
const FILL_REPEATS = 5;

process.on("message", (order: ToLoad) => void carryOut(order));
process.on("disconnect", () => process.exit(0));
// Ctrl-C reaches every process of the terminal. Ignore it here: the parent stops this process when
// its figures are no longer needed.
process.on("SIGINT", () => undefined);

async function carryOut(order: ToLoad): Promise<void> {
  try {
    if (order.type === "fill") {
      await fill(order.target, order.keys, order.valueBytes);
      return notify({ type: "filled" });
    }
    const before = codeBytes();
    const measured = await measureAny(order, (type) => notify({ type }));
    notify({ type: "measured", ...measured, compiledBytes: Math.abs(codeBytes() - before) });
  } catch (error) {
    notify({ type: "failed", message: error instanceof Error ? error.message : String(error) });
  }
}

function measureAny(
  order: Exclude<ToLoad, { type: "fill" }>,
  mark: (type: "measuring" | "measuredUntil") => void,
): Promise<Measured> {
  if (order.type === "jobs") return measureJobs(order, mark);
  if (order.type === "messages") return measureMessages(order, mark);
  if (order.type === "stream") return measureStream(order, mark);
  if (order.type === "collection") return measureCollection(order, mark);
  return order.type === "everyday" ? measureCall(order, mark) : measure(order);
}

function codeBytes(): number {
  return getHeapSpaceStatistics().find((space) => space.space_name === "code_space")?.space_used_size ?? 0;
}

function notify(message: FromLoad): void {
  process.send?.(message);
}

/** Writes each key once, before anything is measured. */
async function fill(target: Target, keys: number, valueBytes: number): Promise<void> {
  const inFlight = Math.max(1, Math.min(FILL_IN_FLIGHT, Math.floor(FILL_BYTES / valueBytes)));
  const driver = await openDriver(target, workload("fill", "put", inFlight));
  const value = valueOf(valueBytes);
  const repeated = new Map<string, number>();
  let next = 0;
  const one = async (caller: Caller): Promise<void> => {
    while (next < keys) {
      const key = keyOf(next++);
      await putWithRetries(() => caller.put(key, value), repeated);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, (_, index) => one(driver.caller(index))));
  await driver.close();
  for (const [code, count] of repeated)
    process.stderr.write(`filling in: ${count} puts had to be repeated after ${code}\n`);
}

/** Retries a few times, so that a short stall does not end the run. Retries are reported. */
async function putWithRetries(put: () => Promise<unknown>, repeated: Map<string, number>): Promise<void> {
  for (let left = FILL_REPEATS; ; left--) {
    try {
      await put();
      return;
    } catch (error) {
      const { code } = error as { code?: string };
      if (left === 0 || code === undefined) throw error;
      repeated.set(code, (repeated.get(code) ?? 0) + 1);
    }
  }
}

async function measure(order: Extract<ToLoad, { type: "measure" }>): Promise<Measured> {
  const { target, workload: asked, warmMs, measureMs } = order;
  const driver = await openDriver(target, asked);
  const run = runOf(order);
  const settled = run.start(driver);
  await pause(warmMs);
  notify({ type: "measuring" });
  run.begin();
  await pause(measureMs);
  run.end();
  notify({ type: "measuredUntil" });
  await settled;
  await driver.close();
  return run.measured();
}

function runOf({ workload: asked, seed, ratePerSecond }: Extract<ToLoad, { type: "measure" }>): LoadRun {
  return ratePerSecond === undefined ? new ClosedLoop(asked, seed) : new OpenLoop(asked, seed, ratePerSecond);
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
