// Decides which HTTP requests go to the leader through this coordinator.
//
// A request runs locally first, and is forwarded if this coordinator does not lead. A redirect would
// not do: `fetch` drops the token on its way to another origin, and curl treats it as a success.
//
// Only `/admin` gets a 307 redirect (http-server.ts), because scripts tell the leader from a standby
// by it. After a handover, it waits until the new leader's HTTP address is known. But `/admin` is
// forwarded under `./runtime up`, whose users know only one port, and for web pages, which the
// same-origin policy ties to the coordinator that served them.
//
// To forward a request is to run its handler again, with a backend that leads to the leader
// (to-leader.ts). A request from another coordinator is never forwarded, which prevents loops.
//
// The default deadline of a forwarded request is 5 s. A write that reaches the leader after its
// `timeoutMs` is refused, because it could overwrite a later write. Changes under `/admin` and
// `/apps` have no such bound, and are not retried.

import type { FastifyReply } from "fastify";
import { retryTransient } from "../../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";
import type { TlsMaterial } from "../../../shared/net/sockets.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { type Backend, needsLeader, redirectBackend } from "../backend.ts";
import { isFromCoordinator, wantsForwarding } from "../callers.ts";
import type { Lease, LibraryClients } from "./clients.ts";
import { shortenDeadline } from "./early-requests.ts";
import type { PlainReply, PlainRequest, PlainRoute } from "../plain.ts";
import { askLeader, leaderHttpOf, passBack } from "./proxy.ts";
import type { Route } from "../routes.ts";
import { openAtLeader, withLeader } from "./to-leader.ts";

/** The wait for the HTTP address of a new leader, which may have none. */
const SUCCESSOR_MS_MAX = 2_000;
const RETRY_MS = 50;
/** Memory for the bodies of requests that are being forwarded, or wait for a leader. */
const HELD_BYTES_MAX = 256 * 1024 * 1024;

interface ForwarderOptions {
  readonly backend: Backend;
  readonly clients: LibraryClients;
  readonly forwardsAdmin: boolean;
  readonly tls: TlsMaterial | undefined;
  readonly valueBytesMax: number;
}

export class Forwarder {
  readonly #options: ForwarderOptions;
  #heldBytes = 0;

  constructor(options: ForwarderOptions) {
    this.#options = options;
  }

  /** Wraps a route so that it also works while another coordinator leads. */
  route<Kind extends Route | PlainRoute>(route: Kind): Kind {
    const handle: PlainRoute["handle"] = async (request, reply) => {
      shortenDeadline(route, request);
      try {
        return await (route as PlainRoute).handle(request, reply);
      } catch (error) {
        if (!needsLeader(error) || isFromCoordinator(request)) throw error;
        if (this.#redirects(route, request, error)) throw await this.#withLeaderHttp(error, request);
        return await this.#hold(request, () => this.#forward(route as PlainRoute, request, reply, error));
      }
    };
    return { ...route, handle };
  }

  #redirects({ path }: Pick<Route, "path">, request: PlainRequest, refusal: KvError): boolean {
    if (!path.startsWith("/admin/") || this.#options.forwardsAdmin) return false;
    return refusal.code !== "NOT_LEADER" || !wantsForwarding(request);
  }

  async #forward(route: PlainRoute, request: PlainRequest, reply: PlainReply, refusal: KvError): Promise<unknown> {
    // A client that has given up may have written the key again since, so its request is dropped.
    if (!request.socket.writable) throw refusal;
    const lease = this.#options.clients.forForwarding(request, bodyBytesOf(request));
    reply.raw.once("close", () => lease.ending.abort(new KvError("CANCELLED", "the response has ended")));
    try {
      if (route.isProxied) return await this.#proxy(lease, reply as FastifyReply); // no plain route is
      redirectBackend(request, openAtLeader(lease, this.#options.valueBytesMax));
      return await route.handle(request, reply);
    } catch (error) {
      if (!needsLeader(error)) throw error;
      // Unlike the library, the coordinator knows why there is no leader. NOT_LEADER would redirect.
      throw refusal.code === "NO_LEADER" ? refusal : new KvError("NO_LEADER", error.message);
    }
  }

  async #proxy(lease: Lease, reply: FastifyReply): Promise<FastifyReply> {
    const answer = await withLeader(lease, async ({ address, hello: { http } }) => {
      if (http === undefined) throw new KvError("NO_LEADER", `the leader at ${address} has no HTTP port`);
      return await askLeader(http, reply, { tls: this.#options.tls, silentMs: DEADLINE_MS_MAX });
    });
    return passBack(answer, reply);
  }

  /** Counts the body of a request while `action` runs. @throws KvError OVERLOADED */
  async #hold<Result>(request: PlainRequest, action: () => Promise<Result>): Promise<Result> {
    const bytes = bodyBytesOf(request);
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
    if (refusal.code !== "NOT_LEADER" || leaderHttpOf(refusal)) return refusal;
    const { timeoutMs = Infinity } = request.query as { readonly timeoutMs?: number };
    const options = {
      pauseMs: RETRY_MS,
      deadlineAtMs: monotonicMs() + Math.min(timeoutMs, SUCCESSOR_MS_MAX),
      shouldRetry: (error: unknown) => needsLeader(error) && !leaderHttpOf(error),
    };
    // Any request that needs a leader and has no effect would do.
    const probe = (): Promise<unknown> => retryTransient(() => this.#options.backend.call({ op: "ops" }), options);
    const latest = await this.#hold(request, probe).catch((error: unknown) => error);
    return leaderHttpOf(latest) ? latest : refusal;
  }
}

function bodyBytesOf({ headers, body = "" }: PlainRequest): number {
  return Number(headers["content-length"] ?? (Buffer.isBuffer(body) ? body : JSON.stringify(body)).length);
}
