// The metrics of the Redis port, as Prometheus text.
import { LatencyHistogram } from "../../shared/metrics/latency-histogram.ts";
import { processMetricsText, prometheusText } from "../../shared/process/metrics.ts";
import { counter, gauge, histogram, histogramSamples } from "../../shared/metrics/families.ts";
import { isFailure, type Reply } from "./resp.ts";

export interface ClientCounts {
  readonly connected: number;
  readonly subscribed: number;
  /** Since the start: clients that were disconnected because they used too much memory. */
  readonly dropped: number;
}

const newSeries = () => ({ outcomes: { ok: 0, failed: 0, unknown: 0 }, durations: new LatencyHistogram() });

export class RedisMetrics {
  readonly #series = new Map<string, ReturnType<typeof newSeries>>();

  /** The number of requests answered so far. */
  get commands(): number {
    return [...this.#series.values()].reduce((sum, { durations }) => sum + durations.count, 0);
  }

  /** @param command Must be a known name, so that clients cannot create new series. */
  record(command: string, reply: Reply, durationMs: number): void {
    let series = this.#series.get(command);
    if (series === undefined) this.#series.set(command, (series = newSeries()));
    series.outcomes[outcomeOf(reply)]++;
    series.durations.record(durationMs);
  }

  /** @param collections The share of the size limit, by key. */
  async text(clients: ClientCounts, collections: ReadonlyMap<string, number>, version: string): Promise<string> {
    const all = [...this.#series];
    const families = [
      gauge("kv_build_info", "Always 1; the label has the software version", { labels: { version }, value: 1 }),
      gauge("kv_clients", "Connections of Redis clients", { value: clients.connected }),
      gauge("kv_redis_subscribers", "Redis clients with at least one subscription", { value: clients.subscribed }),
      gauge(
        "kv_redis_collection_fill_ratio",
        "Size of the fullest collections as a share of their limit, from 0.5 on",
        ...Array.from(collections, ([key, value]) => ({ labels: { key }, value })),
      ),
      counter("kv_clients_dropped_total", "Clients disconnected because their buffers grew too large", {
        value: clients.dropped,
      }),
      counter(
        "kv_redis_commands_total",
        "Redis commands answered, by command and outcome",
        ...all.flatMap(([command, { outcomes }]) =>
          Object.entries(outcomes).map(([outcome, value]) => ({ labels: { command, outcome }, value })),
        ),
      ),
      histogram(
        "kv_redis_command_duration_seconds",
        "From the arrival of a Redis command to its reply",
        ...all.flatMap(([command, { durations }]) => histogramSamples(durations.counted(), { command })),
      ),
    ];
    return `${await prometheusText(families)}${await processMetricsText()}`;
  }
}

function outcomeOf(reply: Reply): "ok" | "failed" | "unknown" {
  if (!isFailure(reply)) return "ok";
  return reply.error.startsWith("UNKNOWN ") ? "unknown" : "failed";
}
