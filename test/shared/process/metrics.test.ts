import { expect, test } from "vitest";
import { counter, gauge, histogram, histogramSamples } from "../../../shared/metrics/families.ts";
import { LatencyHistogram } from "../../../shared/metrics/latency-histogram.ts";
import { prometheusText } from "../../../shared/process/metrics.ts";
import { readExposition } from "../../support/exposition-check.ts";

test("a metric has a help text, a type and a line for each sample, and is left out without samples", async () => {
  const text = await prometheusText([
    counter("kv_things_total", "Things", { labels: { kind: 'a"b\\c\nd' }, value: 2 }),
    gauge("kv_empty", "Nothing"),
    gauge("kv_level", "Level", { value: 0.5 }),
  ]);
  expect(text).toBe(
    [
      "# HELP kv_things_total Things",
      "# TYPE kv_things_total counter",
      'kv_things_total{kind="a\\"b\\\\c\\nd"} 2',
      "",
      "# HELP kv_level Level",
      "# TYPE kv_level gauge",
      "kv_level 0.5",
      "",
    ].join("\n"),
  );
  expect(readExposition(text).complaints).toEqual([]);
});

test("a name with escape codes stays text in a label", async () => {
  const text = await prometheusText([
    gauge("kv_lag", "Lag", { labels: { follower: "\u001b[2J\r\u202e語😀" }, value: 1 }),
  ]);
  expect(text).toContain(String.raw`kv_lag{follower="\\u001b[2J\\u000d\\u202e` + '語😀"} 1');
  expect(readExposition(text).complaints).toEqual([]);
});

test("a histogram has cumulative buckets in seconds", async () => {
  const latency = new LatencyHistogram();
  for (const ms of [0.1, 1, 100, 100_000]) latency.record(ms);
  const samples = histogramSamples(latency.counted(), { of: "x" });
  const read = readExposition(await prometheusText([histogram("kv_wait_seconds", "Wait", ...samples)]));
  expect(read.complaints).toEqual([]);
  expect(read.value("kv_wait_seconds_count", { of: "x" })).toBe(4);
  expect(read.value("kv_wait_seconds_sum")).toBeCloseTo(100.1011);
  expect(read.value("kv_wait_seconds_bucket", { le: "0.000128" })).toBe(1);
  expect(read.value("kv_wait_seconds_bucket", { le: "+Inf" })).toBe(4);
});
