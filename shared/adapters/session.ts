// A store for express-session. It also works with @fastify/session:
//
//   app.use(session({ store: new SessionStore(kv), secret, resave: false }));
//
// A session's TTL is that of its cookie. The class does not extend express-session's `Store`, so
// that the package is not a dependency. `regenerate`, `load` and `createSession` replace what it
// would inherit.

import { EventEmitter } from "node:events";
import { callbackify } from "node:util";
import { applicationClockMs } from "../process/clock.ts";
import { attempt, type KvClient } from "../client/client.ts";
import type { Entry } from "../client/values/entry.ts";
import { checkOptions } from "../client/values/options.ts";
import {
  type AdapterOptions,
  atLeastOnce,
  checkAdapter,
  checkReachable,
  deleteAll,
  detached,
  putUnlessExpired,
  wholeTtl,
} from "./common.ts";

export type { AdapterOptions };

/** For `new SessionStore`. */
export interface SessionStoreOptions extends AdapterOptions {
  /** Sessions whose cookie has no expiry end this long after their last use. Default: one day. */
  readonly ttlMs?: number | undefined;
}

/** The part of a session that the store uses. */
export interface SessionData {
  readonly cookie: { expires?: Date | string | null | undefined; originalMaxAge?: number | null | undefined };
}

interface SessionRequest {
  readonly sessionID: string;
  session: SessionData;
}

/** Those of express-session. */
interface SessionClasses {
  readonly constructor: new (request: object, data: SessionData) => SessionData;
  readonly cookiePrototype: object;
}

/** What @fastify/session adds to a session. */
interface FastifyFields {
  readonly __fastifySessionMetadata?: { readonly generation?: string };
}

export type Callback<Result = void> = (error: unknown, result?: Result) => void;

const DAY_MS = 24 * 3_600_000;
/** A cookie's expiry has whole seconds. A smaller difference is the latency of a request. */
const EXTENSION_MS_MIN = 1_000;
const COOKIE_DEFAULTS = { path: "/", httpOnly: true };
/** The cluster refuses `expire` and conditions at level `one`, which may be the client's default. */
const QUORUM = { consistency: "quorum" } as const;
const NOOP = (): void => {};

export class SessionStore extends EventEmitter {
  /** express-session sets this. It gives a request a new id and a new session. */
  generate: (request: object) => void = NOOP;
  readonly #kv: KvClient;
  readonly #prefix: string;
  readonly #ttlMs: number;
  /** The last unfinished `compareAndSet` of each session. */
  readonly #replacing = new Map<string, Promise<boolean>>();
  #classes: SessionClasses | undefined;

  /** @param options `prefix`: default `session:`. @throws KvError BAD_REQUEST */
  constructor(kv: KvClient, options: SessionStoreOptions = {}) {
    super();
    checkAdapter(kv, options, ["prefix", "ttlMs"]);
    checkOptions("put", { ttlMs: options.ttlMs });
    this.#kv = detached(kv);
    this.#prefix = options.prefix ?? "session:";
    this.#ttlMs = options.ttlMs ?? DAY_MS;
  }

  get<Session extends SessionData>(id: string, callback: Callback<Session | null>): void {
    callbackify(async () => {
      const entry = await this.#kv.get(this.#prefix + id);
      return entry && sessionIn<Session>(entry);
    })(callback);
  }

  set(id: string, session: SessionData, callback: Callback = NOOP): void {
    this.#write(callback, () =>
      putUnlessExpired(this.#kv, this.#prefix + id, JSON.stringify(session), this.#ttlOf(session)),
    );
  }

  /**
   * How @fastify/session saves a stored session, so that a request that overlaps a logout cannot
   * bring it back. Fails with the code `ENOENT` if the session has ended or has been regenerated.
   */
  compareAndSet(id: string, generation: string, session: SessionData, callback: Callback = NOOP): void {
    callbackify(async () => {
      const json = JSON.stringify(session);
      // By default every request saves its session, so those of one page would all conflict. They
      // queue instead, but do not each wait for a timeout during an outage.
      const earlier = Promise.resolve(this.#replacing.get(id)).catch(() => checkReachable(this.#kv));
      const replaced = earlier.then(() => this.#replace(id, generation, session, json));
      this.#replacing.set(id, replaced);
      try {
        if (await replaced) return;
      } finally {
        if (this.#replacing.get(id) === replaced) this.#replacing.delete(id);
      }
      throw Object.assign(new Error("the session has ended, or has been regenerated"), { code: "ENOENT" });
    })(callback);
  }

  /** Extends the TTL of an unchanged session, or ends it if its cookie has expired. */
  touch(id: string, session: SessionData, callback: Callback = NOOP): void {
    this.#write(callback, () => {
      const key = this.#prefix + id;
      const ttlMs = this.#ttlOf(session);
      return ttlMs > 0 ? this.#kv.expire(key, { ...QUORUM, ttlMs: wholeTtl(ttlMs) }) : this.#kv.delete(key, QUORUM);
    });
  }

  destroy(id: string, callback: Callback = NOOP): void {
    this.#write(callback, () => this.#kv.delete(this.#prefix + id, { found: false }));
  }

  all<Session extends SessionData>(callback: Callback<Session[]>): void {
    callbackify(async () => {
      const sessions: Session[] = [];
      for await (const entry of this.#kv.scan({ prefix: this.#prefix, values: true }))
        sessions.push({ ...sessionIn<Session>(entry), id: entry.key.slice(this.#prefix.length) });
      return sessions;
    })(callback);
  }

  ids(callback: Callback<string[]>): void {
    callbackify(() => this.#ids())(callback);
  }

  length(callback: Callback<number>): void {
    callbackify(async () => (await this.#ids()).length)(callback);
  }

  clear(callback: Callback = NOOP): void {
    callbackify(() => deleteAll(this.#kv, this.#prefix))(callback);
  }

  /** Replaces the session of a request with a new one. */
  regenerate(request: object, callback: Callback): void {
    this.destroy((request as SessionRequest).sessionID, (error) => {
      this.generate(request);
      callback(error);
    });
  }

  /**
   * Reads a session without a request, for example for a WebSocket. If your `genid` or `cookie`
   * throws without a real request, it lacks methods such as `save` until a request has had one.
   */
  load<Session extends SessionData>(id: string, callback: Callback<Session>): void {
    this.get<Session>(id, (error, data) => {
      if (error || !data) return callback(error);
      let session = data;
      try {
        session = this.createSession<Session>({ sessionID: id, sessionStore: this, headers: {} }, data);
      } catch {
        // The classes are not known yet, and `generate` needs a real request. The data has to do.
      }
      callback(null, session);
    });
  }

  /** Attaches a stored session to a request. */
  createSession<Session extends SessionData>(request: object, data: SessionData): Session {
    const { cookiePrototype, constructor } = (this.#classes ??= this.#findClasses(request));
    const cookie = Object.create(cookiePrototype) as SessionData["cookie"];
    const { expires, originalMaxAge } = data.cookie;
    Object.assign(cookie, COOKIE_DEFAULTS, data.cookie, { expires: expires ? new Date(expires) : null });
    cookie.originalMaxAge = originalMaxAge; // setting `expires` has changed it
    const session = new constructor(request, { ...data, cookie });
    (request as SessionRequest).session = session;
    return session as Session;
  }

  /**
   * Generates a session on a copy of the request, which keeps its id.
   * @throws what the application's options `genid` and `cookie` throw
   */
  #findClasses(request: object): SessionClasses {
    const copy = Object.create(request) as SessionRequest;
    this.generate(copy);
    const { cookie, constructor } = copy.session;
    return {
      constructor: constructor as SessionClasses["constructor"],
      cookiePrototype: Object.getPrototypeOf(cookie) as object,
    };
  }

  async #ids(): Promise<string[]> {
    const ids: string[] = [];
    for await (const key of this.#kv.scan({ prefix: this.#prefix, pageKeys: 1_000 }))
      ids.push(key.slice(this.#prefix.length));
    return ids;
  }

  /** Returns false, and writes nothing, unless the stored session has that generation. */
  #replace(id: string, generation: string, session: SessionData, json: string): Promise<boolean> {
    const key = this.#prefix + id;
    let attempts = 0;
    return atLeastOnce(async () => {
      const isRetry = ++attempts > 1;
      // Not `kv.transaction`, which gives up. A conflict means that another server has made progress.
      for (;;) {
        const entry = await this.#kv.get(key, QUORUM);
        if (entry === null) return false;
        const stored = entry.json<FastifyFields | null>()?.["__fastifySessionMetadata"]?.generation ?? id;
        // The first attempt may have stored the new generation.
        if (stored !== generation) return isRetry && entry.text() === json;
        const options = { ...QUORUM, ifVersion: entry.version };
        if ((await attempt(putUnlessExpired(this.#kv, key, json, this.#ttlOf(session), options))).ok) return true;
      }
    });
  }

  #write(callback: Callback, write: () => Promise<unknown>): void {
    callbackify(async () => {
      await atLeastOnce(write);
    })(callback);
  }

  /** Computed for each attempt, so that a retry cannot make the session outlive its cookie. */
  #ttlOf({ cookie }: Partial<SessionData>): number {
    const endMs = new Date(cookie?.expires || Number.NaN).getTime();
    return Number.isNaN(endMs) ? this.#ttlMs : endMs - applicationClockMs();
  }
}

/**
 * `touch` extends only the TTL, so the stored expiry of the cookie may have passed. Saving the
 * session with that expiry would end it.
 */
function sessionIn<Session extends SessionData>(entry: Entry): Session {
  const session = entry.json<Session>();
  // Another program may have written the key.
  const expires = (session as Partial<SessionData> | null)?.cookie?.expires;
  if (!expires || entry.ttlMs === undefined) return session;
  const end = new Date(applicationClockMs() + entry.ttlMs);
  if (end.getTime() - new Date(expires).getTime() >= EXTENSION_MS_MIN) session.cookie.expires = end.toISOString();
  return session;
}
