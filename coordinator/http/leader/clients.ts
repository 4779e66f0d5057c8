// The instances of the client library that REST runs, which requests lease.
//
// The leader runs it for streams and collections, which are features of the library, and a standby
// for the requests that it forwards. A client reaches no other process until it finds that this one
// does not lead. Then it presents its callers' token to the leader, so it follows a failover.
//
// The requests of a token share a client, so concurrent adds share a commit, and readers a watch.
// Large bodies are forwarded by a second client, so that small requests do not queue behind them.
// Only authenticated requests get here, so the number of tokens bounds the number of clients.

import type { IncomingMessage } from "node:http";
import { KvClient } from "../../../shared/client/client.ts";
import { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { type OpenSession, openSession } from "../../../shared/client/connection/session.ts";
import type { RetryContext } from "../../../shared/client/requests/retries/retry-loop.ts";
import { RetryBudget } from "../../../shared/client/requests/retries/retry.ts";
import { KvError } from "../../../shared/errors.ts";
import type { Grant } from "../../../shared/model/applications.ts";
import { DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import { LARGE_REQUEST_BYTES } from "../../../shared/net/backpressure.ts";
import { tokenIn } from "../../../shared/net/http-auth.ts";
import type { Security } from "../../../shared/net/security.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { clearTimeout, setTimeout } from "../../../shared/process/timers.ts";
import { localBackend, type OpenLocal } from "../backend.ts";
import { appOf, callerOf, type Sent } from "../callers.ts";
import { LocalConnection } from "./local-connection.ts";

/** The seed of every client. It leads, or names the leader. */
const HERE = "this coordinator";
/** A client without requests is closed after this time. */
const IDLE_MS = 10_000;
/** The deadline of a request without a `timeoutMs`. A failover takes 1 to 3 s. */
export const LEASED_MS_DEFAULT = 5_000;

interface SharedClient extends RetryContext {
  readonly grant: Grant | undefined;
  readonly leases: Set<AbortController>;
  kv?: KvClient;
  idle?: NodeJS.Timeout;
}

/** A request's share of a client. */
export interface Lease {
  readonly client: SharedClient;
  /** Abort it to release the client. It aborts with a KvError if the request must end. */
  readonly ending: AbortController;
  /** The default for its request. */
  readonly timeoutMs: number;
}

export interface StreamLease extends Lease {
  readonly kv: KvClient;
}

export class LibraryClients {
  readonly #open: OpenLocal;
  readonly #security: Security;
  readonly #clients = new Map<string, SharedClient>();
  readonly #forwarded = new WeakMap<IncomingMessage, Lease>();

  constructor(open: OpenLocal, security: Security) {
    this.#open = open;
    this.#security = security;
  }

  /** A client that reaches the leader with the token of the request. */
  forForwarding(request: Sent, bodyBytes: number): Lease {
    const lease = this.#lease(request, bodyBytes < LARGE_REQUEST_BYTES ? "small" : "large");
    this.#forwarded.set(request.raw, lease);
    return lease;
  }

  /** @throws KvError such as NOT_LEADER, before anything was done */
  async withLibrary(request: Sent, timeoutMs?: number): Promise<StreamLease> {
    const lease = this.#forwarded.get(request.raw) ?? (await this.#atLeader(request));
    const { client, ending } = lease;
    const waitMs = timeoutMs ?? lease.timeoutMs;
    // Only the leader's hello has an application's prefix.
    const result = await client.finder.wait({ deadlineAtMs: monotonicMs() + waitMs, signal: ending.signal });
    // An explicit timeout, because callers rely on REST's deadlines to settle a late write.
    const options = { timeoutMs: DEADLINE_MS_DEFAULT };
    if (result === "done") return { ...lease, kv: (client.kv ??= KvClient.create(client.finder, options)) };
    ending.abort();
    throw client.finder.noLeader(`searched for ${waitMs} ms`);
  }

  /** Makes the open requests end with an error that has their outcome. */
  endRequests(): void {
    for (const client of this.#clients.values()) endLeases(client);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#clients].map(([id, client]) => this.#remove(id, client)));
  }

  async #atLeader(request: Sent): Promise<Lease> {
    // Only a leader answers this. The client library would wait for one, and hide where it is.
    await localBackend(this.#open).call<"ops">({ op: "ops" });
    return this.#lease(request, "small");
  }

  #lease(request: Sent, size: "small" | "large"): Lease {
    // A cluster without tokens accepts any text in their place.
    const token = this.#security.tokens || appOf(request) ? tokenIn(request.raw.headers.authorization) : undefined;
    const id = `${size} ${token}`;
    const client = this.#clients.get(id) ?? this.#add(id, request, token);
    const ending = new AbortController();
    clearTimeout(client.idle);
    client.leases.add(ending);
    ending.signal.addEventListener("abort", () => {
      client.leases.delete(ending);
      if (client.leases.size === 0) client.idle = setTimeout(() => void this.#remove(id, client), IDLE_MS).unref();
    });
    return { client, ending, timeoutMs: LEASED_MS_DEFAULT };
  }

  #add(id: string, request: Sent, token: string | undefined): SharedClient {
    const credentials = { token, tls: this.#security.credentials.tls };
    const { identity, grant } = callerOf(request) ?? {};
    const caller = grant && identity && { peer: "REST", identity };
    const connect = async (): Promise<LocalConnection> => new LocalConnection(this.#open, caller);
    // Once false, it stays so: a session over TCP may lead back here.
    let staysHere: boolean | undefined;
    const open: OpenSession = async (address, options) => {
      if (address !== HERE && staysHere) throw new KvError("NODE_UNREACHABLE", `not needed while ${HERE} leads`);
      if (address !== HERE) {
        staysHere = false;
        return await openSession(address, { ...options, credentials });
      }
      const session = await openSession(address, { ...options, connect });
      staysHere = staysHere !== false && session.hello.role === "leader";
      return session;
    };
    const finder = new LeaderFinder([HERE], {}, open);
    const client: SharedClient = { finder, budget: new RetryBudget(), grant, leases: new Set() };
    this.#clients.set(id, client);
    return client;
  }

  async #remove(id: string, client: SharedClient): Promise<void> {
    endLeases(client);
    clearTimeout(client.idle);
    this.#clients.delete(id);
    await (client.kv ?? client.finder).close();
  }
}

function endLeases({ leases }: SharedClient): void {
  for (const ending of leases) ending.abort(new KvError("NO_LEADER", `${HERE} is stopping`));
}
