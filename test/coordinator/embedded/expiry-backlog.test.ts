// E8 on the real engine: expiry keeps up with puts, at half of their highest rate and at all of it.
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "vitest";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { longTest, variants } from "../../support/long.ts";
import { freePort } from "../../support/ports.ts";
import { data, opened, useDataDirectories } from "./folders.ts";

useDataDirectories();

const WRITERS = 1_024;
const TTL_MS = 2_000;
/** Longer than the limit, or a sweep that deletes nothing would pass. */
const LOAD_SECONDS = 75;
const LATE_MS_MAX = 60_000;

/** Puts new keys until `stop`. A put that is refused fails the test. */
function startPuts(put: (n: number) => Promise<unknown>, perSecond: number) {
  const begun = performance.now();
  const confirmedAt: number[] = [];
  let [sent, isRunning] = [0, true];
  const write = async (): Promise<void> => {
    while (isRunning) {
      const n = sent++;
      const earlyMs = begun + (1_000 * n) / perSecond - performance.now();
      if (earlyMs > 5) await sleep(earlyMs);
      await put(n);
      confirmedAt.push(performance.now());
    }
  };
  const writers = Promise.all(Array.from({ length: WRITERS }, write));
  const stop = async (): Promise<number> => {
    isRunning = false;
    await writers;
    return Math.round((1_000 * confirmedAt.length) / (performance.now() - begun));
  };
  return { confirmedAt, stop };
}

async function expectExpiryKeepsUp(name: string, prefix: string, share: number): Promise<void> {
  const http = await freePort();
  const kv = await opened(data, { http });
  const storedKeys = async (): Promise<number> => {
    const { nodes } = (await (await fetch(`http://127.0.0.1:${http}/admin/status`)).json()) as StatusAnswer;
    return nodes[0]?.keys ?? Number.NaN;
  };
  const lasting = startPuts((n) => kv.put(`lasting:${n % 50_000}`, "value"), Infinity);
  await sleep(5_000);
  const highestRate = await lasting.stop();
  const lastingKeys = Math.min(50_000, lasting.confirmedAt.length);

  const { confirmedAt, stop } = startPuts(
    (n) => kv.put(`${prefix}${n}`, "value", { ttlMs: TTL_MS }),
    share * highestRate,
  );
  let lateMs = 0;
  for (let second = 0; second < LOAD_SECONDS; second += 3) {
    await sleep(3_000);
    // The time in which the clients wrote as many keys as are stored.
    const stored = (await storedKeys()) - lastingKeys;
    const since = confirmedAt[Math.max(0, confirmedAt.length - stored)] ?? performance.now();
    if (!Number.isNaN(stored)) lateMs = Math.max(lateMs, performance.now() - since - TTL_MS);
  }
  const rate = await stop();
  process.stdout.write(`expiry at ${name}: ${JSON.stringify({ highestRate, rate, lateMs: Math.round(lateMs) })}\n`);
  expect(lateMs).toBeGreaterThan(0);
  expect(lateMs).toBeLessThan(LATE_MS_MAX);
}

const LOADS = [
  ["half of the highest rate", "session:", 0.5],
  ["the highest rate", "session:", Infinity],
  ["the highest rate in one partition", "feed~", Infinity],
] as const;

for (const [name, prefix, share] of variants([], LOADS, 1))
  longTest(`at ${name}, no put is refused, and expiry is less than a minute late`, () =>
    expectExpiryKeepsUp(name, prefix, share),
  );
