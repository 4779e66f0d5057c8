// The fast path for simple single-key requests, such as `GET /keys/user:1`, which bypasses fastify.
// They are most of a leader's HTTP traffic, and fastify costs more per request than the leader's
// own work.
//
// A plain request has no query, and its body is small and of known length. This file reads it and
// writes the answer. Checks, handlers and errors are those of all other requests.

import type { IncomingMessage, OutgoingHttpHeaders, RequestListener, ServerResponse } from "node:http";
import type { FastifyRequest } from "fastify";
import { LARGE_REQUEST_BYTES } from "../../shared/net/backpressure.ts";
import type { HttpCaller } from "../../shared/net/http-auth.ts";
import { rememberCaller } from "./callers.ts";
import { jsonOf, percentDecoded, type Route, textOfBody } from "./routes.ts";
import { compileValidator } from "./validation.ts";

/** What the handlers of plain requests use of a request. */
export type PlainRequest = Pick<
  FastifyRequest,
  "id" | "method" | "url" | "headers" | "params" | "query" | "body" | "raw" | "socket"
> & { readonly is404?: boolean };

/** Mutable, because the body is read last. */
type Request = { -readonly [Field in keyof PlainRequest]: PlainRequest[Field] };

/** What they use of a reply. */
export interface PlainReply {
  readonly raw: ServerResponse;
  code(status: number): PlainReply;
  header(name: string, value: string): PlainReply;
  headers(fields: Readonly<Record<string, string>>): PlainReply;
  removeHeader(name: string): PlainReply;
  type(mediaType: string): PlainReply;
  send(body?: string | Buffer): PlainReply;
}

export interface PlainRoute extends Route {
  readonly handle: (request: PlainRequest, reply: PlainReply) => Promise<unknown>;
}

export interface PlainOptions {
  /** Those of `/keys/{key}`. */
  readonly routes: readonly PlainRoute[];
  readonly valueBytesMax: number;
  readonly idOf: (request: IncomingMessage) => string;
  /** @throws KvError if a request is refused before its body is read */
  readonly check: (request: PlainRequest, reply: PlainReply, forApps: boolean) => HttpCaller;
  readonly refuse: (thrown: unknown, request: PlainRequest, reply: PlainReply) => void;
  /** Gets all other requests. */
  readonly others: RequestListener;
}

const PATH = "/keys/";
const NO_QUERY = {};
const JSON_TYPE = "application/json";
/** Fastify reads all other types. */
const TYPES: ReadonlySet<string | undefined> = new Set([
  JSON_TYPE,
  undefined,
  "application/octet-stream",
  "application/x-www-form-urlencoded", // `curl -d`
  "text/plain",
  "text/plain;charset=UTF-8", // `fetch`
]);

export function plainRequests(options: PlainOptions): RequestListener {
  const { valueBytesMax, idOf, check, refuse, others } = options;
  const routes = new Map(
    options.routes.filter(({ path }) => path === "/keys/{key}").map((route) => [route.method as string, route]),
  );
  const bodyBytesMax = Math.min(valueBytesMax, LARGE_REQUEST_BYTES - 1);
  const validate = compileValidator({ schema: routes.get("PUT")?.body?.schema ?? {} });

  const answer = async ({ handle }: PlainRoute, request: Request, reply: Reply): Promise<void> => {
    try {
      if (request.headers["content-type"] === JSON_TYPE && request.body !== undefined) {
        request.body = jsonOf(textOfBody(request.body as Buffer));
        const { error } = validate(request.body);
        if (error) throw error;
      }
      const result = await handle(request, reply);
      if (result !== reply) reply.type("application/json; charset=utf-8").send(`${JSON.stringify(result)}\n`);
    } catch (error) {
      refuse(error, request, reply);
    }
  };

  return (raw, response) => {
    const { method = "", url = "", headers, socket } = raw;
    const route = routes.get(method);
    const key = keyIn(url);
    if (!route || key === undefined || !hasPlainBody(raw, bodyBytesMax)) return others(raw, response);
    const params = { "*": key };
    const request = {
      id: idOf(raw),
      method,
      url,
      headers,
      socket,
      raw,
      params,
      query: NO_QUERY,
      body: undefined as unknown,
    };
    const reply = new Reply(response);
    try {
      const caller = check(request, reply, route.forApps === true);
      if (caller.grant) rememberCaller(request, caller);
    } catch (error) {
      return refuse(error, request, reply);
    }
    if (method !== "PUT") return void answer(route, request, reply);
    readBody(raw, (bytes) => {
      request.body = bytes;
      void answer(route, request, reply);
    });
  };
}

/** The key in a path without a query. Undefined if there is none, or if it is malformed. */
function keyIn(url: string): string | undefined {
  if (!url.startsWith(PATH) || url.length === PATH.length || /[?#]/.test(url)) return undefined;
  return percentDecoded(url.slice(PATH.length));
}

/** A PUT needs a body, and other requests must have none. */
function hasPlainBody({ method, headers }: IncomingMessage, bytesMax: number): boolean {
  if (headers["transfer-encoding"] !== undefined) return false;
  const length = headers["content-length"];
  if (method !== "PUT") return length === undefined;
  const bytes = Number(length);
  return bytes > 0 && bytes <= bytesMax && TYPES.has(headers["content-type"]);
}

function readBody(request: IncomingMessage, done: (bytes: Buffer) => void): void {
  const chunks: Buffer[] = [];
  request.on("data", (chunk: Buffer) => chunks.push(chunk));
  request.on("end", () => done(chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks)));
}

class Reply implements PlainReply {
  readonly raw: ServerResponse;
  readonly #fields: OutgoingHttpHeaders = {};
  #status = 200;

  constructor(response: ServerResponse) {
    this.raw = response;
  }

  code(status: number): this {
    this.#status = status;
    return this;
  }

  header(name: string, value: string): this {
    this.#fields[name] = value;
    return this;
  }

  headers(fields: Readonly<Record<string, string>>): this {
    Object.assign(this.#fields, fields);
    return this;
  }

  removeHeader(name: string): this {
    delete this.#fields[name];
    return this;
  }

  type(mediaType: string): this {
    return this.header("content-type", mediaType);
  }

  send(body: string | Buffer = ""): this {
    if (this.#status !== 304) this.#fields["content-length"] = Buffer.byteLength(body);
    this.raw.writeHead(this.#status, this.#fields).end(body);
    return this;
  }
}
