// `GET /watch`: the change stream as server-sent events. A browser's `EventSource` reconnects
// automatically, and resumes from the last event id.
//
//   data: {"key":"config:a","value":"1","version":"3.17"}     a change; value null: deleted
//   event: reset                                               discard all keys; a listing follows
//   id: 3.17-5f0c2a91                                          everything up to here was sent

import type { ServerResponse } from "node:http";
import type { FastifyReply } from "fastify";
import { KvError } from "../../shared/errors.ts";
import type { WatchAnswer } from "../../shared/protocol/client-messages.ts";
import { withHistory } from "../../shared/protocol/cursor.ts";
import { asksFor } from "./negotiation.ts";
import type { Backend, Following, RawAnswer } from "./backend.ts";
import type { Route } from "./routes.ts";
import { WATCH_QUERY } from "./schemas.ts";

export const EVENT_TYPE = "text/event-stream";
/** Backpressure: above this much unsent output, the leader waits for the client. */
const OUTPUT_BYTES = 1024 * 1024;
/** The event id that resumes with a full listing, whatever `since` the URL has. */
const ALL_KEYS = "all";

/** The answer of a route that uses `positionEvent`. */
export const EVENTS_ANSWER = {
  description:
    "events, until the client disconnects. An id without a message comes as the event `position` " +
    `if Accept names ${EVENT_TYPE}, and otherwise alone`,
  types: [EVENT_TYPE],
};

export function watchRoute(shared: Backend): Route {
  return {
    method: "GET",
    path: "/watch",
    name: "watch",
    forApps: true,
    summary: "Subscribe to changes as server-sent events: first the existing keys, then every change",
    query: WATCH_QUERY,
    headers: { "Last-Event-ID": "the event id to resume from" },
    answers: { 200: EVENTS_ANSWER },
    refusals: [400, 429, 503],
    handle: async (request, reply) => {
      const { query, headers, method } = request;
      const backend = shared.for(request);
      const { prefix, since = "" } = query as { readonly prefix?: string; readonly since?: string };
      if (method === "HEAD") return reply.type(EVENT_TYPE).send();
      // A reset clears the last id. But without an id, a browser would reconnect with its `since`.
      const resetId = since === "" ? "" : ALL_KEYS;
      const serveFrom = (id: string): Promise<FastifyReply> =>
        serve(
          backend,
          { ...(prefix !== undefined && { prefix }), ...(id !== "" && id !== ALL_KEYS && { since: id }) },
          reply,
          resetId,
        );
      // A browser that reconnects sends the same URL, and the id of the last event.
      const last = headers["last-event-id"];
      if (typeof last !== "string" || last === "") return await serveFrom(since);
      return await serveFrom(last).catch((error: unknown) => {
        // The event is from a cluster that was replaced. Browsers would give up after an error.
        if (error instanceof KvError && error.code === "BAD_REQUEST") return serveFrom(ALL_KEYS);
        throw error;
      });
    },
  };
}

/**
 * Resolves when the stream starts.
 * @throws KvError if the watch is refused, or NOT_LEADER
 */
function serve(
  backend: Backend,
  about: { readonly prefix?: string; readonly since?: string },
  reply: FastifyReply,
  resetId: string,
): Promise<FastifyReply> {
  return new Promise((resolve, reject) => {
    let output: ServerResponse | undefined;
    const following: Following = backend.follow({ op: "watch", ...about }, (line) => {
      // Once the stream has started, an error only ends it, and the client reconnects.
      if (line instanceof KvError) return output ? void output.end() : reject(line);
      output ??= begin(reply, following);
      resolve(reply);
      send(output, line, following, resetId);
    });
    const stop = (): void => {
      following.stop();
      reject(new KvError("CANCELLED", "the client has disconnected"));
    };
    if (reply.raw.destroyed) stop();
    else reply.raw.once("close", stop);
  });
}

const EVENT_HEADERS = {
  "content-type": EVENT_TYPE,
  // Compressing proxies and nginx would buffer the events.
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
};

/** The browser's reconnect delay. */
export const RETRY_MS = 500;

/**
 * Replaces a transient error for browsers: an empty stream, with the reason as a comment.
 * `EventSource` reconnects after that, but never after an HTTP error.
 */
export function tryAgainEvents({ message }: KvError): string {
  return `: ${message.replaceAll(/\s/g, " ")}\nretry: ${RETRY_MS}\n\n`;
}

/**
 * Sets the id that a client resumes from. Firefox and the package `eventsource` ignore the id of an
 * event without data, so an `EventSource` gets data, and a name that keeps it from `onmessage`.
 * Other clients get the id alone: `curl | sed | jq` takes each `data:` line for a message.
 */
export function positionEvent({ req }: ServerResponse, id: string | number): string {
  return asksFor(req.headers.accept, EVENT_TYPE) ? `id: ${id}\nevent: position\ndata: {}\n\n` : `id: ${id}\n\n`;
}

/** Begins an answer of server-sent events. */
export function beginEvents(reply: FastifyReply): ServerResponse {
  reply.hijack();
  const output = reply.raw;
  output.writeHead(200, { ...reply.getHeaders(), ...EVENT_HEADERS } as Record<string, string>);
  output.flushHeaders();
  return output;
}

function begin(reply: FastifyReply, following: Following): ServerResponse {
  const output = beginEvents(reply);
  output.write(`retry: ${RETRY_MS}\n\n`);
  output.on("drain", () => following.setBehind(false));
  return output;
}

function send(output: ServerResponse, line: RawAnswer, following: Following, resetId: string): void {
  if (output.writableEnded) return; // by a server that is closing
  const answer = line as Partial<WatchAnswer>;
  const { changes = [], reset, start, cursor = start } = answer;
  const events = [
    ...(reset === true ? [`id: ${resetId}\nevent: reset\ndata: {}\n\n`] : []),
    ...changes.map((change) => `data: ${JSON.stringify(change)}\n\n`),
    ...(cursor === undefined ? [] : [positionEvent(output, withHistory(cursor, answer))]),
  ];
  // A comment serves as a keep-alive.
  output.write(events.length > 0 ? events.join("") : ":\n\n");
  if (output.writableLength > OUTPUT_BYTES) following.setBehind(true);
}
