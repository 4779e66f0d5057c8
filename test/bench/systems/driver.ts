// Opens the driver of a store: the client library that an application in TypeScript would use.
import { open } from "../../../coordinator/embedded/embedded.ts";
import { connect, KvError, type KvClient } from "../../../shared/client/client.ts";
import type { Caller, Driver } from "../load/caller.ts";
import { openEtcd } from "./etcd-driver.ts";
import { openRedis } from "./redis-driver.ts";
import { openSqlite } from "./sqlite-driver.ts";
import type { Workload } from "../load/workload.ts";

export interface Target {
  readonly store: "holdfast" | "redis" | "etcd" | "postgres" | "embedded" | "sqlite";
  /**
   * `host:port` of coordinators, with commas, of the Redis primary or of PostgreSQL; the URL of an
   * etcd member; the directory of an embedded store; the file of SQLite.
   */
  readonly address: string;
  /** Folder of another build of Holdfast. Its BullMQ backend is measured instead of this one. */
  readonly build?: string | undefined;
  /**
   * The application sends what its callers want in one turn of the event loop as one command. The
   * client of Holdfast does that by itself.
   */
  readonly batched?: boolean;
  /** Of an application of Holdfast. */
  readonly token?: string;
}

/** Long, so that a slow store shows up in the latencies and not as errors. */
const TIMEOUT_MS = 10_000;

export async function openDriver(
  { store, address, batched = false, token }: Target,
  workload: Workload,
): Promise<Driver> {
  if (store === "redis") return await openRedis(address, workload.inFlight, batched);
  if (store === "etcd") return openEtcd(address, batched);
  if (store === "sqlite") return openSqlite(address, batched);
  const { connections = 1, timeoutMs = TIMEOUT_MS, level } = workload;
  const clients = await Promise.all(
    Array.from({ length: connections }, () =>
      store === "embedded" ? openEmbedded(address) : connect(address, { timeoutMs, consistency: level, token }),
    ),
  );
  const callers = clients.map((client) => new HoldfastCaller(client));
  return {
    caller: (index) => callers[index % connections] as HoldfastCaller,
    close: async () => void (await Promise.all(clients.map((client) => client.close()))),
  };
}

const keptOpen = new Map<string, KvClient>();

/** The store stays open between turns, as in an application. */
export async function openEmbedded(directory: string): Promise<KvClient> {
  if (!keptOpen.has(directory)) keptOpen.set(directory, await open(directory));
  return await open(directory, { timeoutMs: TIMEOUT_MS });
}

/** One client for many callers, as in an application. */
class HoldfastCaller implements Caller {
  readonly #client: KvClient;

  constructor(client: KvClient) {
    this.#client = client;
  }

  put(key: string, value: string): Promise<unknown> {
    return this.#client.put(key, value);
  }

  get(key: string): Promise<unknown> {
    return this.#client.get(key);
  }

  increment(key: string): Promise<unknown> {
    return this.#client.increment(key);
  }

  async replace(key: string, value: string): Promise<void> {
    const entry = await this.#client.get(key);
    try {
      await this.#client.put(key, value, entry === null ? { ifAbsent: true } : { ifVersion: entry.version });
    } catch (error) {
      if (!(error instanceof KvError && error.code === "CONDITION_FAILED")) throw error;
    }
  }
}
