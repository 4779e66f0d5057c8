// Writes metrics in the Prometheus text format: our own, and the standard ones of a Node.js process
// (CPU, memory, garbage collection, event loop).
//
// `prom-client` is loaded lazily on the first scrape. The quantiles of the event loop's delay begin
// then.

import type { Registry } from "prom-client";
import type { Family } from "../metrics/families.ts";

export const PROMETHEUS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** Gauges that are named like counters, which Prometheus tools complain about. We drop them. */
const MISNAMED = ["nodejs_active_resources_total", "nodejs_active_handles_total", "nodejs_active_requests_total"];

/** The format has no escapes for these, and a terminal or a dashboard would interpret them. */
const UNPRINTABLE = /(?!\n)[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

let registry: Promise<Registry> | undefined;

/** Families without samples are left out. */
export async function prometheusText(families: readonly Family[]): Promise<string> {
  const { AggregatorRegistry } = await import("prom-client");
  const metrics = families.filter(({ samples }) => samples.length > 0).map(metricOf);
  // Only `aggregate` accepts values that were counted elsewhere, such as a histogram's buckets.
  return await AggregatorRegistry.aggregate([metrics]).metrics();
}

/** In the form of prom-client's `getMetricsAsJSON`. */
function metricOf({ name, type, help, samples }: Family): object {
  const values = samples.map(({ suffix = "", labels = {}, value }) => ({
    metricName: `${name}${suffix}`,
    labels: Object.fromEntries(Object.entries(labels).map(([label, text]) => [label, printable(text)])),
    value,
  }));
  return { name, type, help, values, aggregator: "first" };
}

/** An unprintable character becomes the text `\u001b`. */
function printable(text: string): string {
  return text.replaceAll(UNPRINTABLE, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** The standard metrics, to append to our own. */
export async function processMetricsText(): Promise<string> {
  registry ??= load();
  return await (await registry).metrics();
}

async function load(): Promise<Registry> {
  const client = await import("prom-client");
  const made = new client.Registry();
  client.collectDefaultMetrics({ register: made });
  for (const name of MISNAMED) made.removeSingleMetric(name);
  return made;
}
