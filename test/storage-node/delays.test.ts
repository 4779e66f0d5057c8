import { afterEach, expect, test } from "vitest";
import { DelayMonitor } from "../../storage-node/delay-monitor.ts";
import { EngineCounters } from "../../storage-node/engine/engine.ts";
import { soon } from "../support/polling.ts";

const batch = (tookMs: number): Parameters<EngineCounters["syncEnded"]>[0] => ({ records: 1, bytes: 1, tookMs });

let delays: DelayMonitor;
afterEach(() => delays.stop());

test("a slow write is reported while it runs and for some seconds afterwards, and logged once", async () => {
  const disk = new EngineCounters();
  const said: string[] = [];
  delays = new DelayMonitor(disk, (message) => said.push(message));
  disk.syncStarted(performance.now() - 2_000);
  await soon(() => expect(delays.longest.diskDelayMs).toBeGreaterThanOrEqual(2_000));
  expect(said).toEqual([expect.stringMatching(/^this node is slow: writes to its disk take up to \d{4} ms$/)]);
  disk.syncEnded(batch(5_000));
  await soon(() => expect(delays.longest.diskDelayMs).toBe(5_000));
  expect(said).toHaveLength(1);
});

test("if the process was stopped, that is reported, and not a slow disk", async () => {
  const said: string[] = [];
  const disk = new EngineCounters();
  delays = new DelayMonitor(disk, (message) => said.push(message));
  await new Promise((resolve) => setTimeout(resolve, 1_100)); // the first second does not count
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600);
  for (const tookMs of [410, 2, 2, 2]) disk.syncEnded(batch(tookMs)); // the first one ran during the stop
  await soon(() =>
    expect(said).toEqual([expect.stringMatching(/^this node is slow: its process stalled for \d{3,} ms /)]),
  );
  expect(delays.longest.eventLoopDelayMs).toBeGreaterThan(300);
  expect(delays.longest.diskDelayMs).toBe(104);
});
