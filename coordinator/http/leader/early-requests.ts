// Holds the requests of applications at a coordinator that has just started, until it knows their
// tokens. They then continue in their order, with what is left of their deadline.
//
// A held request is not authenticated yet. So its body is not read, and it counts against a limit
// of its own, which leaves that of forwarded requests to valid tokens. One that cannot be held, or
// not any longer, continues too, and is refused as NO_LEADER.

import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { DEADLINE_MS_MAX, EARLY_REQUESTS_MAX } from "../../../shared/limits.ts";
import { APP_TOKEN_CHARS } from "../../../shared/model/applications.ts";
import { appIdentity, isMeantForApp, type TokenSet } from "../../../shared/net/auth.ts";
import { isProbe, tokenIn } from "../../../shared/net/http-auth.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { clearInterval, setInterval } from "../../../shared/process/timers.ts";
import type { PlainRequest } from "../plain.ts";
import type { Route } from "../routes.ts";
import { LEASED_MS_DEFAULT } from "./clients.ts";

const CHECK_MS = 20;

const HELD_MS = new WeakMap<IncomingMessage, number>();

interface Held {
  readonly sinceMs: number;
  readonly timeoutMs: number;
  readonly resume: () => void;
}

export class EarlyRequests {
  readonly #isEarly: () => boolean;
  readonly #operators: TokenSet | undefined;
  readonly #held = new Map<ServerResponse, Held>();
  #checks: NodeJS.Timeout | undefined;
  #hasEnded = false;

  /** @param isEarly Whether the coordinator has yet to learn the applications. */
  constructor(isEarly: () => boolean, operators: TokenSet | undefined) {
    this.#isEarly = isEarly;
    this.#operators = operators;
  }

  /** Passes each request on, at once or later. */
  before(serve: RequestListener): RequestListener {
    return (request, response) => {
      if (!this.#mustHold(request)) return serve(request, response);
      const resume = (): void => serve(request, response);
      this.#held.set(response, { sinceMs: monotonicMs(), timeoutMs: timeoutIn(request.url), resume });
      response.once("close", () => this.#held.delete(response));
      this.#checks ??= setInterval(() => this.#check(), CHECK_MS);
    };
  }

  /** Holds no request any longer. */
  end(): void {
    this.#hasEnded = true;
    this.#check();
  }

  #mustHold(request: IncomingMessage): boolean {
    if (!this.#isEarly()) {
      if (this.#checks !== undefined) this.#check(); // it must not overtake those that are held
      return false;
    }
    if (this.#hasEnded || this.#held.size >= EARLY_REQUESTS_MAX || isProbe(request)) return false;
    const token = tokenIn(request.headers.authorization);
    return isMeantForApp(token, this.#operators) && appIdentity(token).chars === APP_TOKEN_CHARS;
  }

  #check(): void {
    const isOver = this.#hasEnded || !this.#isEarly();
    const now = monotonicMs();
    for (const [response, { sinceMs, timeoutMs, resume }] of this.#held) {
      if (!isOver && now - sinceMs < timeoutMs) continue;
      this.#held.delete(response);
      HELD_MS.set(response.req, now - sinceMs);
      resume();
    }
    if (this.#held.size > 0) return;
    clearInterval(this.#checks);
    this.#checks = undefined;
  }
}

/**
 * Takes the time for which a request was held off its deadline, because a late write could overwrite
 * a newer one. A read without a `timeoutMs` keeps the default of its route.
 */
export function shortenDeadline(route: Pick<Route, "method" | "query">, request: PlainRequest): void {
  const heldMs = HELD_MS.get(request.raw);
  if (heldMs === undefined || route.query?.["timeoutMs"] === undefined) return;
  const query = request.query as { readonly timeoutMs?: number };
  if (route.method === "GET" && query.timeoutMs === undefined) return;
  const timeoutMs = Math.max(1, Math.floor((query.timeoutMs ?? LEASED_MS_DEFAULT) - heldMs));
  Object.assign(request, { query: { ...query, timeoutMs } });
}

/** The route validates the query later, and refuses a wrong `timeoutMs`. */
function timeoutIn(url = ""): number {
  const [, query = ""] = /\?(.*)/.exec(url) ?? [];
  const timeoutMs = Number(new URLSearchParams(query).get("timeoutMs"));
  return timeoutMs > 0 && timeoutMs <= DEADLINE_MS_MAX ? timeoutMs : LEASED_MS_DEFAULT;
}
