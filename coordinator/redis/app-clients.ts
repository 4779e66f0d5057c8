// The port's clients of the cluster for applications: one for each token that Redis clients use.
//
// The port has no table of tokens. It connects with the password that it was given, so the cluster
// checks the token and every key, and a mistake in a command cannot reach another application's
// keys. When the leader revokes a token, the Redis connections that use it are closed.
//
// A client stays open for a while after its last Redis connection, because PHP and other programs
// connect for each request.
import { createHash } from "node:crypto";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { CLIENT_INTERNALS, type ClientInternals } from "../../shared/client/requests/client-internals.ts";
import { assert } from "../../shared/assert.ts";
import { KvError } from "../../shared/errors.ts";
import { type Grant, tokenLabel } from "../../shared/model/applications.ts";
import { isToken } from "../../shared/net/auth.ts";
import type { TlsMaterial } from "../../shared/net/sockets.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import { SubscriptionCounts } from "./pubsub/counts.ts";
import type { AppContexts, AppScope, PortContext, RedisSession } from "./session.ts";

export interface AppLimits {
  /** Open clients. At the limit, the one that has been unused longest is closed. */
  readonly tokensMax: number;
  /** An unused client is closed after this time. */
  readonly idleMs: number;
}

const LIMITS: AppLimits = { tokensMax: 1_000, idleMs: 60_000 };
/** Anyone can send wrong tokens, and each costs the leader a connection. */
const OPENING_MAX = 16;

export interface AppClientsOptions {
  /** Where to search for the leader, beside the addresses that the port's own client knows. */
  readonly seeds?: readonly string[] | undefined;
  readonly tls?: TlsMaterial | undefined;
  readonly appLimits?: AppLimits | undefined;
  readonly log: (text: string) => void;
}

/** What the tokens of one application share at this port. */
export interface App {
  /** Differs from that of a removed application with the same name. */
  readonly id: string;
  readonly subscriptions: SubscriptionCounts;
  readonly totals: AppScope["totals"];
  readonly sessions: () => readonly RedisSession[];
}

export type ContextFactory = (kv: KvClient, grant: Grant, app: App) => PortContext;

interface AppClient {
  readonly digest: string;
  readonly kv: KvClient;
  readonly grant: Grant;
  readonly app: App;
  readonly context: PortContext;
  readonly sessions: Set<RedisSession>;
}

export class AppClients implements AppContexts {
  readonly #own: ClientInternals;
  readonly #createContext: ContextFactory;
  readonly #options: AppClientsOptions;
  readonly #limits: AppLimits;
  /** By the digest of the token, so that the time of a lookup says nothing about tokens. */
  readonly #open = new Map<string, AppClient>();
  readonly #opening = new Map<string, Promise<boolean>>();
  readonly #byContext = new WeakMap<PortContext, AppClient>();
  /**
   * The clients without sessions, and their timers. The one that has been unused longest is first.
   */
  readonly #idle = new Map<AppClient, NodeJS.Timeout>();
  readonly #closing = new Set<Promise<void>>();
  readonly #stopping = new AbortController();
  #running = 0;
  readonly #waiting: (() => void)[] = [];
  #lastAppId = 0;

  /** @param own The port's own client. */
  constructor(own: KvClient, createContext: ContextFactory, options: AppClientsOptions) {
    this.#own = internalsOf(own);
    this.#createContext = createContext;
    this.#options = options;
    this.#limits = options.appLimits ?? LIMITS;
  }

  async join(password: string, session: RedisSession): Promise<PortContext | undefined> {
    // `connect` also takes a whole token file. Each such spelling would get a client of its own.
    const token = password.replace(/\r?\n?$/, "");
    if (!isToken(token)) return undefined;
    const digest = createHash("sha256").update(token).digest("base64");
    let client = this.#open.get(digest);
    while (client === undefined) {
      const opening = this.#opening.get(digest) ?? this.#add(token, digest).finally(() => this.#opening.delete(digest));
      this.#opening.set(digest, opening);
      if (!(await opening)) return undefined;
      client = this.#open.get(digest);
    }
    this.#markUsed(client);
    if (!client.sessions.has(session)) client.app.totals.connections++;
    client.sessions.add(session);
    return client.context;
  }

  leave(context: PortContext, session: RedisSession): void {
    const client = this.#byContext.get(context);
    if (client?.sessions.delete(session) === true && client.sessions.size === 0) this.#markIdle(client);
  }

  async close(): Promise<void> {
    this.#stopping.abort();
    await Promise.allSettled(this.#opening.values());
    for (const client of this.#open.values()) this.#remove(client);
    await Promise.all(this.#closing);
  }

  /** @returns whether the cluster accepts the token */
  async #add(token: string, digest: string): Promise<boolean> {
    const kv = await this.#connect(token).catch((error: unknown) => {
      if (!(error instanceof KvError) || error.code !== "UNAUTHORIZED") throw error;
    });
    if (kv === undefined) return false;
    const { tokensMax } = this.#limits;
    const [unused] = this.#idle.keys();
    if (this.#open.size >= tokensMax && unused !== undefined) this.#remove(unused);
    if (this.#open.size >= tokensMax) {
      await kv.close();
      throw new KvError(
        "OVERLOADED",
        `${tokensMax} tokens are in use at this port, which is the limit: use another port`,
      );
    }
    const { grant, refused } = internalsOf(kv).finder;
    assert(grant !== undefined, "connect returns no client for an application's token without its prefix");
    const app = this.#appOf(grant);
    const client = {
      digest,
      kv,
      grant,
      app,
      context: this.#createContext(kv, grant, app),
      sessions: new Set<RedisSession>(),
    };
    this.#open.set(digest, client);
    this.#byContext.set(client.context, client);
    void refused.then(() => this.#revoked(client)); // never rejects
    return true;
  }

  /** @throws KvError */
  async #connect(token: string): Promise<KvClient> {
    const { finder, timeoutMs } = this.#own;
    const { seeds = [], tls } = this.#options;
    const { signal } = this.#stopping;
    const deadlineAtMs = monotonicMs() + timeoutMs;
    if (this.#running >= OPENING_MAX) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    else this.#running++;
    try {
      if (monotonicMs() > deadlineAtMs && finder.session !== null)
        throw new KvError("OVERLOADED", "too many tokens wait for the leader to check them: try again");
      await finder.wait({ deadlineAtMs, signal });
      const leader = finder.session;
      if (leader === null) throw finder.noLeader("to check the token");
      const addresses = [...new Set([leader.address, ...(leader.hello.others ?? []), ...seeds])];
      return await connect(addresses, { token, tls, timeoutMs, signal, name: "Redis port" });
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#running--;
      else next();
    }
  }

  #appOf({ app: name }: Grant): App {
    const known = [...this.#open.values()].find(({ grant }) => grant.app === name);
    if (known !== undefined) return known.app;
    const app: App = {
      id: String(++this.#lastAppId),
      subscriptions: new SubscriptionCounts(),
      totals: { connections: 0, commands: 0, blocked: 0 },
      sessions: () =>
        [...this.#open.values()]
          .flatMap((client) => (client.app === app ? [...client.sessions] : []))
          .sort((a, b) => a.id - b.id),
    };
    return app;
  }

  #revoked(client: AppClient): void {
    const { grant, sessions } = client;
    if (sessions.size > 0)
      this.#options.log(`the token ${tokenLabel(grant)} was revoked; closing its connections: ${sessions.size}`);
    for (const session of sessions) session.expel();
    this.#remove(client);
  }

  #markUsed(client: AppClient): void {
    clearTimeout(this.#idle.get(client));
    this.#idle.delete(client);
  }

  #markIdle(client: AppClient): void {
    this.#idle.set(client, setTimeout(() => this.#remove(client), this.#limits.idleMs).unref());
  }

  #remove(client: AppClient): void {
    if (!this.#byContext.delete(client.context)) return;
    this.#open.delete(client.digest);
    this.#markUsed(client);
    const closing = client.context.hub.close().then(() => client.kv.close());
    this.#closing.add(closing);
    void closing.then(() => this.#closing.delete(closing)); // never rejects
  }
}

function internalsOf(kv: KvClient): ClientInternals {
  const internals = CLIENT_INTERNALS.get(kv);
  assert(internals !== undefined, "the client is from connect");
  return internals;
}
