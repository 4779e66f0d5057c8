// INFO, with the fields that clients and monitoring tools read.
import { monotonicMs } from "../../../shared/process/clock.ts";
import { countKeys } from "../keyspace/databases.ts";
import type { SubscriptionCounts } from "../pubsub/counts.ts";
import type { Reply } from "../resp.ts";
import type { Store } from "../store.ts";

/** The version of Redis that we report to clients. */
export const REDIS_VERSION = "7.0.15";

/** The largest share of the time that is spent counting keys. */
const COUNTING_SHARE = 0.05;
/** Clients wait for INFO before they send anything else, also while the cluster is stopped. */
const TIMEOUT_MS = 500;
const MEBIBYTE = 2 ** 20;

/**
 * `clients` and `blocked` are current numbers. `connections` and `commands` are totals since the
 * start. For an application, they count only its own.
 */
export type PortStats = Readonly<Record<"port" | "clients" | "blocked" | "connections" | "commands", number>>;

type Section = Readonly<Record<string, string | number>>;

export class Info {
  /** In bytes of RSS. Above it, the port refuses writes. 0 for no limit. */
  memoryMax = 0;
  readonly #kv: Store;
  readonly #stats: () => PortStats;
  readonly #subscriptions: SubscriptionCounts;
  #keyspace: Promise<Section | undefined> = Promise.resolve(undefined);
  #freshUntilMs = Number.NEGATIVE_INFINITY;

  constructor(kv: Store, stats: () => PortStats, subscriptions: SubscriptionCounts) {
    this.#kv = kv;
    this.#stats = stats;
    this.#subscriptions = subscriptions;
  }

  /** @param names The wanted sections. Default: all. */
  async text(names: readonly string[]): Promise<Reply> {
    const wanted = new Set(names.map((name) => name.toLowerCase()));
    const isWanted = (name: string): boolean =>
      wanted.size === 0 || [name.toLowerCase(), "default", "all", "everything"].some((each) => wanted.has(each));
    const sections: [string, Section][] = Object.entries(this.#sections()).filter(([name]) => isWanted(name));
    const keyspace = isWanted("Keyspace") ? await this.#countedKeys() : undefined;
    if (keyspace !== undefined) sections.push(["Keyspace", keyspace]);
    const texts = sections.map(([name, fields]) => {
      const lines = Object.entries(fields).map(([field, value]) => `${field}:${value}\r\n`);
      return `# ${name}\r\n${lines.join("")}`;
    });
    return { text: texts.join("\r\n") };
  }

  get isMemoryFull(): boolean {
    return this.memoryMax > 0 && process.memoryUsage.rss() > this.memoryMax;
  }

  #sections(): Readonly<Record<string, Section>> {
    const { port, clients, blocked, connections, commands } = this.#stats();
    const seconds = Math.floor(process.uptime());
    const { rss } = process.memoryUsage();
    return {
      Server: {
        redis_version: REDIS_VERSION,
        redis_mode: "standalone",
        os: `${process.platform} ${process.arch}`,
        arch_bits: /64|s390x/.test(process.arch) ? 64 : 32,
        process_id: process.pid,
        tcp_port: port,
        uptime_in_seconds: seconds,
        uptime_in_days: Math.floor(seconds / 86_400),
      },
      Clients: {
        connected_clients: clients,
        blocked_clients: blocked,
        pubsub_clients: this.#subscriptions.subscribers,
      },
      Memory: {
        used_memory: rss,
        used_memory_human: `${(rss / MEBIBYTE).toFixed(2)}M`,
        used_memory_rss: rss,
        maxmemory: this.memoryMax,
        maxmemory_policy: "noeviction",
      },
      Persistence: { loading: 0, rdb_bgsave_in_progress: 0, aof_enabled: 0, aof_rewrite_in_progress: 0 },
      Stats: {
        total_connections_received: connections,
        total_commands_processed: commands,
        pubsub_channels: this.#subscriptions.distinct("channel"),
        pubsub_patterns: this.#subscriptions.distinct("pattern"),
      },
      Replication: { role: "master", connected_slaves: 0 },
      Cluster: { cluster_enabled: 0 },
    };
  }

  /**
   * Cached, because monitoring tools poll INFO. If counting fails, these are the last counts, or
   * undefined: an empty section would say that there are no keys.
   */
  #countedKeys(): Promise<Section | undefined> {
    const begunAtMs = monotonicMs();
    if (begunAtMs < this.#freshUntilMs) return this.#keyspace;
    this.#freshUntilMs = Number.POSITIVE_INFINITY;
    const previous = this.#keyspace;
    this.#keyspace = keyspaceOf(this.#kv)
      .catch(() => previous)
      .finally(() => {
        const nowMs = monotonicMs();
        this.#freshUntilMs = nowMs + (nowMs - begunAtMs) / COUNTING_SHARE;
      });
    return this.#keyspace;
  }
}

async function keyspaceOf(kv: Store): Promise<Section> {
  const [all, others] = await Promise.all([
    countKeys(kv, { timeoutMs: TIMEOUT_MS }),
    countKeys(kv, { timeoutMs: TIMEOUT_MS, prefix: "~db" }),
  ]);
  const counts = [...new Map([...others, [0, all.get(0) ?? 0] as const])].filter(([, count]) => count > 0);
  // Clients expect these fields, but the cluster does not count keys with an expiry.
  return Object.fromEntries(
    counts
      .toSorted(([a], [b]) => a - b)
      .map(([database, count]) => [`db${database}`, `keys=${count},expires=0,avg_ttl=0`]),
  );
}
