import { expect, test } from "vitest";
import { LatencyHistogram } from "../../../shared/metrics/latency-histogram.ts";
import { seeded } from "../../simulation/world/random.ts";

test("a quantile is never too low, and at most 6.25 % too high", () => {
  const seed = 20_261_121;
  const random = seeded(seed);
  const durations = Array.from({ length: 5_000 }, () => 0.016 * 10 ** (random() * 6));
  const histogram = new LatencyHistogram();
  for (const duration of durations) histogram.record(duration);
  const sorted = [...durations].sort((a, b) => a - b);
  for (const share of [0.01, 0.5, 0.9, 0.99, 0.999, 1]) {
    const exact = sorted[Math.ceil(share * sorted.length) - 1] ?? 0;
    const found = histogram.quantile(share);
    expect(found, `seed ${seed}, share ${share}`).toBeGreaterThanOrEqual(exact);
    expect(found, `seed ${seed}, share ${share}`).toBeLessThanOrEqual(exact * 1.0626 + 0.001);
  }
  expect(histogram.count).toBe(5_000);
  expect(histogram.maxMs).toBe(sorted.at(-1));
  expect(histogram.sumMs).toBeCloseTo(durations.reduce((sum, duration) => sum + duration, 0));
});

test("each fixed bucket counts the durations up to its bound", () => {
  const random = seeded(7);
  const durations = Array.from({ length: 2_000 }, () => 0.05 * 10 ** (random() * 7));
  const histogram = new LatencyHistogram();
  for (const duration of durations) histogram.record(duration);
  const { buckets } = histogram.counted();
  expect(buckets).toHaveLength(20);
  for (const { upToSeconds, count } of buckets)
    expect(count).toBe(durations.filter((duration) => duration < upToSeconds * 1_000).length);
});

test("an empty histogram gives zeros, and very short and very long durations are counted", () => {
  const histogram = new LatencyHistogram();
  expect([histogram.count, histogram.quantile(0.5), histogram.maxMs]).toEqual([0, 0, 0]);
  histogram.record(0);
  expect(histogram.quantile(1)).toBe(0);
  histogram.record(10_000_000);
  expect(histogram.quantile(1)).toBeGreaterThan(2_000_000);
  expect(histogram.counted().buckets.at(-1)?.count).toBe(1);
});

test("histograms can be added", () => {
  const one = new LatencyHistogram();
  const other = new LatencyHistogram();
  one.record(1);
  other.record(100);
  one.add(other);
  expect([one.count, one.sumMs, one.maxMs]).toEqual([2, 101, 100]);
  expect(one.quantile(0.5)).toBeLessThan(1.1);
});
