// The REST routes for streams: `POST /streams/{name}` adds a message, and `GET` follows the stream.
//
// An HTTP client has no operation id, so each POST is a new message. For the same reason a POST is
// only forwarded while it certainly had no effect.

import type { FastifyReply, FastifyRequest } from "fastify";
import { toJson } from "../../../shared/client/values/json.ts";
import { KvError } from "../../../shared/errors.ts";
import { HTTP_STREAM_READERS_MAX } from "../../../shared/limits.ts";
import { type MemoryBudget, Reservation } from "../../../shared/net/memory-budget.ts";
import { parsedBytes } from "../../../shared/net/parsed-bytes.ts";
import { clearTimeout, setTimeout } from "../../../shared/process/timers.ts";
import { tokenOf } from "../callers.ts";
import type { LibraryClients, StreamLease } from "../leader/clients.ts";
import { refuseCondition } from "../keys.ts";
import type { Route } from "../routes.ts";
import { MESSAGE_BODY, STREAM_ADD_QUERY, STREAM_READ_QUERY } from "../schemas.ts";
import { EVENT_TYPE, EVENTS_ANSWER } from "../watch.ts";
import { type EventOptions, sendEvents, type Start } from "./send-events.ts";

export function streamRoutes(clients: LibraryClients, budget: MemoryBudget, options: EventOptions): Route[] {
  return [addRoute(clients, budget), readRoute(clients, options)];
}

function addRoute(clients: LibraryClients, budget: MemoryBudget): Route {
  return {
    method: "POST",
    path: "/streams/{name}",
    name: "addMessage",
    forApps: true,
    summary: "Add a message to a stream. The body is the message. Sending it again adds it again",
    query: STREAM_ADD_QUERY,
    body: { schema: MESSAGE_BODY, exact: true },
    answers: { 200: { description: "added", json: "Added" } },
    refusals: [400, 413, 415, 429, 503, 504, 507],
    handle: async (request) => {
      const { body, headers, query } = request;
      const name = nameOf(request);
      refuseCondition(headers);
      toJson(name, body); // so that a standby refuses 1e999, too
      return await new Reservation(budget, tokenOf(request)).during(async (reservation) => {
        reservation.add(parsedBytes(body));
        const lease = await clients.withLibrary(request, (query as AddQuery).timeoutMs);
        return await add(lease, name, body, query as AddQuery).finally(() => lease.ending.abort());
      });
    },
  };
}

interface AddQuery {
  readonly ttlMs?: number;
  readonly timeoutMs?: number;
}

/**
 * `timeoutMs` is the deadline of the whole call. The library applies it to each of its requests.
 */
async function add(
  { kv, ending, ...lease }: StreamLease,
  name: string,
  message: unknown,
  query: AddQuery,
): Promise<object> {
  const { ttlMs, timeoutMs = lease.timeoutMs } = query;
  const { signal } = ending;
  const late = (): void => ending.abort(new KvError("NO_QUORUM", `nothing was added within ${timeoutMs} ms`));
  const timer = setTimeout(late, timeoutMs);
  try {
    return await kv.stream(name, { ttlMs }).add(message, { timeoutMs, signal });
  } catch (error) {
    if (!(error instanceof KvError) || error.details["aborted"] !== true) throw error;
    if (error.outcome === "failed") throw signal.reason;
    throw new KvError("TIMEOUT", "the message was not confirmed in time; read the stream to see whether it was added");
  } finally {
    clearTimeout(timer);
  }
}

function readRoute(clients: LibraryClients, options: EventOptions): Route {
  let readers = 0;
  const admit = ({ raw }: FastifyReply): void => {
    if (readers >= HTTP_STREAM_READERS_MAX) {
      const limit = `${HTTP_STREAM_READERS_MAX} clients read streams over HTTP, which is the limit`;
      throw new KvError("OVERLOADED", `${limit}; relay the messages through your own web server`);
    }
    if (raw.destroyed) throw new KvError("CANCELLED", "the client has disconnected");
    readers++;
  };
  return {
    method: "GET",
    path: "/streams/{name}",
    name: "readStream",
    forApps: true,
    summary: "Follow a stream as server-sent events: each message once, in order, with its id",
    query: STREAM_READ_QUERY,
    headers: { "Last-Event-ID": "the id to resume after; it overrides after and last" },
    answers: { 200: EVENTS_ANSWER },
    refusals: [400, 410, 429, 503],
    handle: async (request, reply) => {
      const start = startOf(request);
      if (request.method === "HEAD") return reply.type(EVENT_TYPE).send();
      const lease = await clients.withLibrary(request);
      try {
        admit(reply);
        return await sendEvents(lease, nameOf(request), start, reply, options).finally(() => readers--);
      } finally {
        lease.ending.abort();
      }
    },
  };
}

/** The name in the path, already decoded. The client library checks it. */
function nameOf({ params }: FastifyRequest): string {
  return (params as { readonly "*": string })["*"];
}

/** A browser that reconnects sends the same URL, and the id of the last event. */
function startOf({ query, headers }: FastifyRequest): Start {
  const { after, last } = query as Start;
  if (after !== undefined && last !== undefined) throw new KvError("BAD_REQUEST", "after, last: give one of them");
  const given = headers["last-event-id"];
  if (typeof given !== "string" || given === "") return { after, last };
  if (/^\d{1,15}$/.test(given)) return { after: Number(given), isResumed: true };
  throw new KvError("BAD_REQUEST", "Last-Event-ID: expected the id of a message, such as 42");
}
