// The standard Prometheus metrics of a Node.js process: CPU, memory, garbage collection, event
// loop.
//
// `prom-client` is loaded lazily on the first scrape. The quantiles of the event loop's delay begin
// then.

import type { Registry } from "prom-client";

/** Gauges that are named like counters, which Prometheus tools complain about. We drop them. */
const MISNAMED = ["nodejs_active_resources_total", "nodejs_active_handles_total", "nodejs_active_requests_total"];

let registry: Promise<Registry> | undefined;

/** The metrics as text, to append to our own. */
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
