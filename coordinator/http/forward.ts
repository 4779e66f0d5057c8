// Decides which HTTP requests go to the leader through this coordinator (console/relay.ts).
//
// A request runs locally first. If this coordinator does not lead:
//
// - Under `./runtime up`, it forwards every request, because users know only the port that `up`
//   printed, and curl treats a redirect as a success. During a failover it waits for a leader. It
//   retries only reads, and attempts that certainly had no effect.
// - Otherwise it forwards the requests of web pages, once, because the same-origin policy ties a
//   page to the coordinator that served it. Other clients get a 307 redirect (http-server.ts).
//   After a hand-over, both wait until the new leader's HTTP address is known.
//
// A request from another coordinator is never forwarded again, which prevents loops.

import type { FastifyReply } from "fastify";
import { retryTransient } from "../../shared/client/requests/retry-transient.ts";
import { KvError } from "../../shared/errors.ts";
import type { Credentials } from "../../shared/net/auth.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import type { Backend } from "./backend.ts";
import {
  isFromCoordinator,
  isLate,
  type LeaderAnswer,
  leaderOf,
  payloadOf,
  HttpRelay,
  sendAnswer,
  wantsRelay,
} from "./console/relay.ts";
import type { PlainReply, PlainRequest, PlainRoute } from "./plain.ts";
import type { Route } from "./routes.ts";

/** The wait for a leader, unless the request has a `timeoutMs`. A failover takes 1 to 3 s. */
const WAIT_MS_DEFAULT = 5_000;
/** The wait for the HTTP address of a new leader, which may have none. */
const SUCCESSOR_MS_MAX = 2_000;
const RETRY_MS = 50;
/** Memory for the bodies of requests that are being forwarded, or wait for a leader. */
const HELD_BYTES_MAX = 256 * 1024 * 1024;

export class Forwarder {
  readonly #backend: Backend;
  readonly #relay: HttpRelay;
  readonly #isUp: boolean;
  #heldBytes = 0;

  /** @param isUp Whether this is a coordinator of `./runtime up`. */
  constructor(backend: Backend, credentials: Credentials, isUp: boolean) {
    this.#backend = backend;
    this.#relay = new HttpRelay(backend, credentials, isUp);
    this.#isUp = isUp;
  }

  /** Wraps a route so that it also works while another coordinator leads. */
  route<Kind extends Route | PlainRoute>(route: Kind): Kind {
    const { handle } = route as PlainRoute;
    const forwarding: PlainRoute["handle"] = async (request, reply) => {
      if (isLate(request)) throw new KvError("NO_LEADER", "the forwarded request arrived too late; nothing was done");
      try {
        return await handle(request, reply);
      } catch (error) {
        if (!needsLeader(error) || isFromCoordinator(request)) throw error;
        if (this.#isUp) return await this.#hold(request, () => this.#retry(handle, request, reply, error));
        const refusal = await this.#withLeaderHttp(error, request);
        const leader = leaderOf(refusal);
        if (leader === undefined || !wantsRelay(request)) throw refusal;
        const answer = await this.#hold(request, () => this.#relay.ask(leader, request));
        return sendAnswer(answer, reply as FastifyReply); // fastify serves the requests of pages
      }
    };
    return { ...route, handle: forwarding };
  }

  /** Counts the body of a request while `action` runs. @throws KvError OVERLOADED */
  async #hold<Result>(request: PlainRequest, action: () => Promise<Result>): Promise<Result> {
    const bytes = Number(request.headers["content-length"] ?? payloadOf(request)?.length ?? 0);
    if (this.#heldBytes + bytes > HELD_BYTES_MAX)
      throw new KvError("OVERLOADED", "256 MiB of requests are waiting for the leader; send fewer at a time");
    this.#heldBytes += bytes;
    try {
      return await action();
    } finally {
      this.#heldBytes -= bytes;
    }
  }

  /** @returns a NOT_LEADER that names the leader's HTTP address, or else `refusal` */
  async #withLeaderHttp(refusal: KvError, request: PlainRequest): Promise<unknown> {
    if (refusal.code !== "NOT_LEADER" || leaderOf(refusal)) return refusal;
    const { timeoutMs = Infinity } = request.query as { readonly timeoutMs?: number };
    const options = {
      pauseMs: RETRY_MS,
      deadlineAtMs: monotonicMs() + Math.min(timeoutMs, SUCCESSOR_MS_MAX),
      shouldRetry: (error: unknown) => needsLeader(error) && !leaderOf(error),
    };
    // Any request that needs a leader and has no effect would do.
    const probe = (): Promise<unknown> => retryTransient(() => this.#backend.call({ op: "ops" }), options);
    const latest = await this.#hold(request, probe).catch((error: unknown) => error);
    return leaderOf(latest) ? latest : refusal;
  }

  async #retry(handle: PlainRoute["handle"], request: PlainRequest, reply: PlainReply, first: KvError) {
    const { timeoutMs = WAIT_MS_DEFAULT } = request.query as { readonly timeoutMs?: number };
    const deadline = monotonicMs() + timeoutMs;
    // A client that has given up may have written the key again since, so its request is dropped.
    const canRetry = (): boolean => request.socket.writable && monotonicMs() < deadline;
    let refusal = first;
    const attempt = async (number: number): Promise<unknown> => {
      if (number > 1 && !canRetry()) throw refusal;
      try {
        if (number > 1) return await handle(request, reply); // the caller has made the first local attempt
      } catch (error) {
        if (!needsLeader(error)) throw error;
        refusal = error;
      }
      const answer = await this.#forward(refusal, request);
      if (!answer) throw refusal;
      return sendAnswer(answer, reply as FastifyReply); // only routes of fastify have events
    };
    return await retryTransient(attempt, {
      pauseMs: RETRY_MS,
      shouldRetry: (error) => needsLeader(error) && canRetry(),
    });
  }

  /**
   * Sends the request to the leader that `refusal` names.
   * @returns undefined if it is safe to try again
   * @throws KvError LOST if a write may have been applied
   */
  async #forward(refusal: KvError, request: PlainRequest): Promise<LeaderAnswer | undefined> {
    const leader = leaderOf(refusal);
    if (leader === undefined) return undefined;
    try {
      const answer = await this.#relay.ask(leader, request);
      return isFromFormerLeader(answer) ? undefined : answer;
    } catch (error) {
      if (needsLeader(error)) return undefined;
      throw error;
    }
  }
}

/** Makes a batch throw if none of its operations found a leader, so that it is retried. */
export function withRetriedBatches(backend: Backend): Backend {
  return {
    ...backend,
    batch: async (messages) => {
      const results = await backend.batch(messages);
      if (results.every(needsLeader)) throw results[0] as KvError;
      return results;
    },
    for: (request) => withRetriedBatches(backend.for(request)),
  };
}

function needsLeader(error: unknown): error is KvError {
  return error instanceof KvError && (error.code === "NOT_LEADER" || error.code === "NO_LEADER");
}

/** Whether the other coordinator has refused the request because it does not lead any longer. */
function isFromFormerLeader({ message, body }: LeaderAnswer): boolean {
  if (message.statusCode === 307) return true;
  if (message.statusCode !== 503 || body === undefined) return false;
  return /"code":"(?:NOT_LEADER|NO_LEADER|SHUTTING_DOWN)"/.test(body.toString());
}
