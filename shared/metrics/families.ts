// Describes our metrics as plain data, which process/metrics.ts turns into Prometheus's text. Names
// are `kv_<noun>_<unit>[_total]`, in seconds and bytes. A key is never a label.

import { assert } from "../assert.ts";
import type { HistogramSnapshot } from "./latency-histogram.ts";

export type Labels = Readonly<Record<string, string>>;

/** One line: a value, with the family's name and an optional suffix. */
export interface Sample {
  readonly suffix?: "_bucket" | "_sum" | "_count";
  readonly labels?: Labels;
  readonly value: number;
}

export interface Family {
  readonly name: string;
  readonly type: "counter" | "gauge" | "histogram";
  /** One line. */
  readonly help: string;
  readonly samples: readonly Sample[];
}

export function counter(name: string, help: string, ...samples: readonly Sample[]): Family {
  assert(name.endsWith("_total"), "a counter says so");
  return { name, type: "counter", help, samples };
}

export function gauge(name: string, help: string, ...samples: readonly Sample[]): Family {
  return { name, type: "gauge", help, samples };
}

export function histogram(name: string, help: string, ...samples: readonly Sample[]): Family {
  return { name, type: "histogram", help, samples };
}

export function histogramSamples({ count, sumSeconds, buckets }: HistogramSnapshot, labels: Labels = {}): Sample[] {
  const bucket = (le: string, value: number): Sample => ({ suffix: "_bucket", labels: { ...labels, le }, value });
  return [
    ...buckets.map(({ upToSeconds, count: upTo }) => bucket(String(upToSeconds), upTo)),
    bucket("+Inf", count),
    { suffix: "_sum", labels, value: sumSeconds },
    { suffix: "_count", labels, value: count },
  ];
}
