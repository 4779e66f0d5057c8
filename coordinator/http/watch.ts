// `GET /watch`: how keys change, as server-sent events. Browsers have `EventSource` for them, which
// connects again by itself and goes on from the last event that had an id.
//
//   data: {"key":"config:a","value":"1","version":"3.17"}     a change; value null: deleted
//   event: reset                                               forget all keys, the present ones follow
//   id: 3.17-5f0c2a91                                          everything up to here was sent

import type { ServerResponse } from "node:http";
import type { FastifyReply } from "fastify";
import { KvError } from "../../shared/errors.ts";
import type { WatchAnswer } from "../../shared/protocol/client-messages.ts";
import { withTimeline } from "../../shared/protocol/cursor.ts";
import type { Backend, Following, RawAnswer } from "./backend.ts";
import type { Route } from "./routes.ts";
import { WATCH_QUERY } from "./schemas.ts";

export const EVENT_TYPE = "text/event-stream";
/** With this much unsent output, the client is too slow, and the leader waits for it. */
const OUTPUT_BYTES = 1024 * 1024;

export function watchRoute(backend: Backend): Route {
  return {
    method: "GET",
    path: "/watch",
    name: "watch",
    summary: "How keys change, as server-sent events: first the present keys, then every change",
    query: WATCH_QUERY,
    headers: { "Last-Event-ID": "the id of an earlier event: go on from there" },
    answers: { 200: { description: "events, until the client leaves", types: [EVENT_TYPE] } },
    refusals: [400, 429, 503],
    handle: async ({ query, headers, method }, reply) => {
      const { prefix, since } = query as { readonly prefix?: string; readonly since?: string };
      const about = { ...(prefix !== undefined && { prefix }), ...(since !== undefined && since !== "" && { since }) };
      if (method === "HEAD") return reply.type(EVENT_TYPE).send();
      // A browser that connects again sends the same URL, and the id of the last event.
      const last = headers["last-event-id"];
      if (typeof last !== "string" || last === "") return await serve(backend, about, reply);
      return await serve(backend, { ...about, since: last }, reply).catch((error: unknown) => {
        // The event is from a cluster that was replaced. Browsers would give up after an error.
        if (error instanceof KvError && error.code === "BAD_REQUEST") return serve(backend, about, reply);
        throw error;
      });
    },
  };
}

/** Resolves when the events have begun. @throws KvError if the leader refuses, or is another one */
function serve(
  backend: Backend,
  about: { readonly prefix?: string; readonly since?: string },
  reply: FastifyReply,
): Promise<FastifyReply> {
  return new Promise((resolve, reject) => {
    let output: ServerResponse | undefined;
    const following: Following = backend.follow({ op: "watch", ...about }, (line) => {
      // After the beginning, an error only ends the events, and the client connects again.
      if (line instanceof KvError) return output ? void output.end() : reject(line);
      output ??= begin(reply, following);
      resolve(reply);
      send(output, line, following);
    });
  });
}

const EVENT_HEADERS = {
  "content-type": EVENT_TYPE,
  // Proxies that compress would hold events back, and nginx would collect them.
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
};

/** How soon a browser connects again. */
const RETRY_MS = 500;

/**
 * What browsers get instead of an error that may pass: events that end at once, with the reason as
 * a comment. `EventSource` connects again after these, and never after an error.
 */
export function tryAgainEvents({ message }: KvError): string {
  return `: ${message.replaceAll(/\s/g, " ")}\nretry: ${RETRY_MS}\n\n`;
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
  output.once("close", () => following.stop());
  output.on("drain", () => following.setBehind(false));
  return output;
}

function send(output: ServerResponse, line: RawAnswer, following: Following): void {
  const { changes = [], reset, cursor, timeline } = line as unknown as WatchAnswer;
  const events = [
    ...(reset === true ? ["event: reset\ndata: {}\n\n"] : []),
    ...changes.map((change) => `data: ${JSON.stringify(change)}\n\n`),
    ...(cursor === undefined ? [] : [`id: ${withTimeline(cursor, timeline)}\n\n`]),
  ];
  // A comment tells the client that the connection is alive.
  output.write(events.length > 0 ? events.join("") : ":\n\n");
  if (output.writableLength > OUTPUT_BYTES) following.setBehind(true);
}
