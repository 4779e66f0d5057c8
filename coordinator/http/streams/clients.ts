// Streams are a feature of the client library, so REST runs that library inside the leader.
//
// Operators share one client, and each token of an application has its own, whose requests the core
// checks like any others. So concurrent adds share a commit, and readers share a watch. A client
// reaches only this coordinator: when that stops leading, its readers end, and the HTTP clients
// reconnect to the next leader.

import { KvClient } from "../../../shared/client/client.ts";
import { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { type OpenSession, openSession } from "../../../shared/client/connection/session.ts";
import { KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import type { Presented } from "../../../shared/protocol/callers.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { clearTimeout, setTimeout } from "../../../shared/process/timers.ts";
import { type Backend, localBackend, type OpenLocal } from "../backend.ts";
import { callerOf, type Sent } from "../callers.ts";
import { LocalConnection } from "./local-connection.ts";

/** The only address that the clients can open. */
const HERE = "this coordinator";
/** A client without requests is closed after this time. */
const IDLE_MS = 10_000;
const OPERATORS = "";

/** A request's share of a client. */
export interface Lease {
  readonly kv: KvClient;
  /** Resolves with the reason if this coordinator stops leading before `release`. */
  readonly deposed: Promise<KvError>;
  readonly release: () => void;
}

interface SharedClient {
  readonly kv: Promise<KvClient>;
  /** For each lease, the function that resolves its `deposed`. */
  readonly leases: Set<(error: KvError) => void>;
  idle?: NodeJS.Timeout;
}

export class StreamClients {
  readonly #open: OpenLocal;
  readonly #backend: Backend;
  /** By the hash of the token. */
  readonly #clients = new Map<string, SharedClient>();

  constructor(open: OpenLocal) {
    this.#open = open;
    this.#backend = localBackend(open);
  }

  /** @throws KvError such as NOT_LEADER, before anything was done */
  async lease(request: Sent): Promise<Lease> {
    // Only a leader answers this. The client library would wait for one, and hide where it is.
    await this.#backend.call<"ops">({ op: "ops" });
    const identity = callerOf(request)?.identity;
    const isApp = identity !== undefined && "hash" in identity;
    const id = isApp ? identity.hash : OPERATORS;
    const client = this.#clients.get(id) ?? this.#add(id, isApp ? { peer: "REST", identity } : undefined);
    let depose: (error: KvError) => void = () => {};
    const deposed = new Promise<KvError>((resolve) => (depose = resolve));
    clearTimeout(client.idle);
    client.leases.add(depose);
    const release = (): void => {
      if (!client.leases.delete(depose) || client.leases.size > 0 || this.#clients.get(id) !== client) return;
      client.idle = setTimeout(() => void this.#remove(id, client), IDLE_MS).unref();
    };
    return { kv: await client.kv, deposed, release };
  }

  async close(): Promise<void> {
    await Promise.all([...this.#clients].map(([id, client]) => this.#remove(id, client)));
  }

  #add(id: string, caller: Presented | undefined): SharedClient {
    const leases: SharedClient["leases"] = new Set();
    const open: OpenSession = async (address, options) => {
      if (address !== HERE) throw new KvError("NODE_UNREACHABLE", `REST only uses ${HERE}`);
      const connect = async (): Promise<LocalConnection> => new LocalConnection(this.#open, caller);
      const session = await openSession(address, { ...options, connect });
      if (session.hello.role !== "leader")
        for (const depose of leases) depose(new KvError("NO_LEADER", `${HERE} no longer leads; try again`));
      return session;
    };
    const client: SharedClient = { kv: connected(new LeaderFinder([HERE], {}, open)), leases };
    this.#clients.set(id, client);
    client.kv.catch(() => this.#remove(id, client)); // the next request tries again
    return client;
  }

  /** Never rejects. */
  async #remove(id: string, client: SharedClient): Promise<void> {
    clearTimeout(client.idle);
    if (this.#clients.get(id) === client) this.#clients.delete(id);
    await client.kv.then((kv) => kv.close()).catch(() => {}); // its requests have got the error
  }
}

/** Only the leader's hello has an application's prefix. @throws KvError */
async function connected(finder: LeaderFinder): Promise<KvClient> {
  const result = await finder.wait({ deadlineAtMs: monotonicMs() + DEADLINE_MS_DEFAULT, signal: undefined });
  if (result === "done") return new KvClient(finder, {});
  await finder.close();
  throw finder.noLeader(`searched for ${DEADLINE_MS_DEFAULT} ms`);
}
