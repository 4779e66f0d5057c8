// Opens the driver of a store: the client library that an application in TypeScript would use.
import type { KvClient, KvError } from "../../../shared/client/client.ts";
import { PATIENT_CONNECT } from "../../support/patient.ts";
import type { Caller, Driver } from "../load/caller.ts";
import { openEtcd } from "./etcd-driver.ts";
import { libraryOf } from "./library.ts";
import { openRedis } from "./redis-driver.ts";
import { openReconnectingRest, openRest } from "./rest-driver.ts";
import { openSqlite } from "./sqlite-driver.ts";
import { type Transact, type TransactionName, TRANSACTIONS } from "../load/transactions.ts";
import type { Workload } from "../load/workload.ts";

export interface Target {
  readonly store: "holdfast" | "rest" | "redis" | "etcd" | "postgres" | "mongodb" | "embedded" | "sqlite";
  /**
   * `host:port` of coordinators or of MongoDB's members, with commas, of the Redis primary or of
   * PostgreSQL; the URL of an etcd member or of the REST API; the directory of an embedded store;
   * the file of SQLite.
   */
  readonly address: string;
  /** Folder of another build of Holdfast. Its client library is measured instead of this one. */
  readonly build?: string | undefined;
  /**
   * The application sends what its callers want in one turn of the event loop as one command. The
   * client of Holdfast does that by itself.
   */
  readonly batched?: boolean;
  /** The most operations in one batch of etcd. */
  readonly batchSize?: number;
  /** SQLite runs with the settings that make it fastest. */
  readonly tuned?: true;
  /** Several processes open this embedded store. */
  readonly shared?: true;
  /** Of an application of Holdfast. */
  readonly token?: string;
}

/** Long, so that a slow store shows up in the latencies and not as errors. */
const TIMEOUT_MS = 10_000;

export async function openDriver(target: Target, workload: Workload): Promise<Driver> {
  const { store, address, batched = false } = target;
  if (store === "rest")
    return workload.reconnects ? openReconnectingRest(address) : await openRest(address, workload.inFlight);
  if (store === "redis") return await openRedis(address, workload.inFlight, batched);
  if (store === "etcd") return openEtcd(address, batched, target.batchSize);
  if (store === "sqlite") return openSqlite(target);
  const { connections = 1, timeoutMs = TIMEOUT_MS, level } = workload;
  const clients = await Promise.all(
    Array.from({ length: connections }, () => openClient(target, { timeoutMs, consistency: level })),
  );
  const callers = clients.map((client) => new HoldfastCaller(client));
  return {
    caller: (index) => callers[index % connections] as HoldfastCaller,
    close: async () => void (await Promise.all(clients.map((client) => client.close()))),
  };
}

const keptOpen = new Map<string, KvClient>();

/** Of a cluster or an embedded store, with the library of the target's build. */
export async function openClient(
  { store, address, build, token, shared }: Target,
  options: { readonly timeoutMs?: number; readonly consistency?: Workload["level"] } = {},
): Promise<KvClient> {
  if (store !== "embedded") {
    const { connect } = await libraryOf(".", build);
    const setUp = build === undefined && PATIENT_CONNECT; // an older build refuses the option
    return await connect(address, { timeoutMs: TIMEOUT_MS, ...setUp, ...options, token });
  }
  const { open } = await libraryOf("./embedded", build);
  const sharing = shared && { shared }; // an older build refuses the option
  // The store stays open between turns, as in an application.
  if (!keptOpen.has(address)) keptOpen.set(address, await open(address, sharing));
  return await open(address, { timeoutMs: TIMEOUT_MS, ...sharing });
}

/** One client for many callers, as in an application. */
class HoldfastCaller implements Caller {
  readonly #client: KvClient;
  readonly #transactions: Partial<Record<TransactionName, Transact>> = {};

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

  transact(name: TransactionName, key: string, value: string): Promise<unknown> {
    return (this.#transactions[name] ??= TRANSACTIONS[name](this.#client))(key, value);
  }

  async replace(key: string, value: string): Promise<void> {
    const entry = await this.#client.get(key);
    try {
      await this.#client.put(key, value, entry === null ? { ifAbsent: true } : { ifVersion: entry.version });
    } catch (error) {
      if ((error as KvError).code !== "CONDITION_FAILED") throw error;
    }
  }
}
