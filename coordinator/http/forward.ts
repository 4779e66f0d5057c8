// Forwards HTTP requests to the leader, for `./runtime up`. Its users know only the port that `up`
// printed, and curl treats a redirect as a success.
//
// A request runs locally first. If this coordinator does not lead, it forwards the request, and
// during a failover it waits for a leader. It retries only reads, and attempts that certainly had
// no effect. A write that may have reached a leader ends with an unknown outcome. It cannot take
// effect after that (C15): both coordinators of `up` share a wall clock, so the leader rejects a
// forwarded request that arrives late.

import type { FastifyReply } from "fastify";
import { retryTransient } from "../../shared/client/requests/retry-transient.ts";
import { KvError } from "../../shared/errors.ts";
import type { Credentials } from "../../shared/net/auth.ts";
import { monotonicMs, wallClockMs } from "../../shared/process/clock.ts";
import { clearInterval, clearTimeout, setInterval, setTimeout } from "../../shared/process/timers.ts";
import { PROTOCOL_VERSIONS } from "../../shared/protocol/version.ts";
import type { Backend } from "./backend.ts";
import {
  ARRIVE_BY_HEADER,
  askLeader,
  isFromCoordinator,
  type LeaderAnswer,
  payloadOf,
  sendAnswer,
} from "./console/relay.ts";
import type { PlainReply, PlainRequest, PlainRoute } from "./plain.ts";
import type { Route } from "./routes.ts";

/** The wait for a leader, unless the request has a `timeoutMs`. A failover takes 1 to 3 s. */
const WAIT_MS_DEFAULT = 5_000;
const RETRY_MS = 50;
/** How often a forwarded request checks that its leader is still the leader. */
const CHECK_MS = 1_000;
/** Shorter than two checks, after which a forwarded request can be abandoned. */
const TRANSIT_MS_MAX = 1_500;
/** How long the leader's own answer may take beyond `timeoutMs`. */
const ANSWER_MS = 500;
/** Memory for the bodies of requests that are being forwarded, or wait for a leader. */
const HELD_BYTES_MAX = 256 * 1024 * 1024;

export class Forwarder {
  readonly #backend: Backend;
  readonly #credentials: Credentials;
  #heldBytes = 0;

  constructor(backend: Backend, credentials: Credentials) {
    this.#backend = backend;
    this.#credentials = credentials;
  }

  /** Wraps a route so that it also works while another coordinator leads. */
  route<Kind extends Route | PlainRoute>(route: Kind): Kind {
    const { handle } = route as PlainRoute;
    const forwarding: PlainRoute["handle"] = async (request, reply) => {
      if (Number(request.headers[ARRIVE_BY_HEADER]) < wallClockMs())
        throw new KvError("NO_LEADER", "the forwarded request arrived too late; nothing was done");
      try {
        return await handle(request, reply);
      } catch (error) {
        // A request is forwarded only once, which prevents loops. Its sender retries it.
        if (!needsLeader(error) || isFromCoordinator(request)) throw error;
        return await this.#hold(request, () => this.#retry(handle, request, reply, error));
      }
    };
    return { ...route, handle: forwarding };
  }

  /** Counts the body of a request while `action` runs. @throws KvError OVERLOADED */
  async #hold(request: PlainRequest, action: () => Promise<unknown>): Promise<unknown> {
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
      const answer = request.socket.writable && (await this.#forward(refusal, request));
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
  async #forward({ details }: KvError, request: PlainRequest): Promise<LeaderAnswer | undefined> {
    const { leader, leaderHttp } = details;
    if (typeof leaderHttp !== "string") return undefined;
    const deposed = this.#watchLeader(leader);
    const { timeoutMs } = request.query as { readonly timeoutMs?: number };
    const overdue = new AbortController();
    const giveUp = (): void => overdue.abort(new Error("timeoutMs has passed"));
    const timer = timeoutMs === undefined ? undefined : setTimeout(giveUp, timeoutMs + ANSWER_MS);
    const signal = AbortSignal.any([deposed.signal, overdue.signal]);
    const arriveBy = wallClockMs() + Math.min(timeoutMs ?? Infinity, TRANSIT_MS_MAX);
    try {
      const answer = await askLeader(leaderHttp, request, this.#credentials, { signal, arriveBy });
      if (answer.body === undefined) answer.message.once("close", deposed.stop);
      else deposed.stop();
      return isFromFormerLeader(answer) ? undefined : answer;
    } catch (error) {
      deposed.stop();
      const isRead = request.method === "GET" || request.method === "HEAD";
      if (error instanceof KvError && (isRead || error.outcome === "failed")) return undefined;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Aborts when `leader` has been replaced, because a stalled process neither answers nor closes
   * its connections. It gets one check interval to deliver its last replies.
   */
  #watchLeader(leader: unknown): { readonly signal: AbortSignal; readonly stop: () => void } {
    const deposed = new AbortController();
    let wasReplaced = false;
    const check = async (): Promise<void> => {
      const hello = await this.#backend.call<"hello">({ op: "hello", versions: PROTOCOL_VERSIONS });
      const isReplaced = hello.leader !== undefined && hello.leader !== leader;
      if (isReplaced && wasReplaced) deposed.abort(new Error("another coordinator has taken over"));
      wasReplaced = isReplaced;
    };
    const timer = setInterval(() => void check().catch((error: unknown) => deposed.abort(error)), CHECK_MS).unref();
    return { signal: deposed.signal, stop: () => clearInterval(timer) };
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
