// Declares each REST endpoint once, as a `Route`. The declaration drives fastify's routing, request
// validation, the OpenAPI document and the Allow header.

import type { IncomingHttpHeaders } from "node:http";
import { errorCodes, type FastifyInstance, type FastifyReply, type FastifyRequest } from "fastify";
import { decode } from "../../shared/decode.ts";
import { KvError } from "../../shared/errors.ts";
import { checkExactIntegers, integerDigits } from "../../shared/model/exact-integers.ts";
import type { AnswerName } from "./answers.ts";
import { closed, type Properties } from "./schemas.ts";
import type { Schema } from "../../shared/protocol/answers/schema.ts";

export type Method = "GET" | "PUT" | "POST" | "DELETE";

/** A successful answer. */
export interface AnswerForm {
  readonly description: string;
  readonly json?: AnswerName;
  /** Other media types of the same answer. */
  readonly types?: readonly string[];
  /** Special header fields. */
  readonly headers?: readonly ("ETag" | "Location")[];
}

/** A JSON body. */
export interface BodyForm {
  readonly schema: Schema;
  /** Any other content type is accepted as raw bytes. */
  readonly bytes?: boolean;
  readonly optional?: boolean;
  /** Any JSON value is stored as it is. So it must not be missing, nor lose digits when parsed. */
  readonly exact?: boolean;
  /** For long texts. Default: enough for the largest value. */
  readonly bytesMax?: number;
}

export interface Route {
  readonly method: Method;
  /** As OpenAPI writes it. If `{key}` or `{name}` comes last, it may contain slashes. */
  readonly path: string;
  /** Its name in OpenAPI. */
  readonly name: string;
  readonly summary: string;
  readonly query?: Properties;
  /** Header fields that it uses, each with a description. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: BodyForm;
  readonly answers: Readonly<Record<number, AnswerForm>>;
  /** Status codes of errors that callers should expect. */
  readonly refusals?: readonly number[];
  /**
   * Whether applications may use it, through `backend.for` (callers.ts). Default: only operators.
   */
  readonly forApps?: true;
  /** Whether it needs the leader's process, so that a standby asks its HTTP port (proxy.ts). */
  readonly isProxied?: true;
  /** For a GET: the name of its HEAD in OpenAPI, if that is worth mentioning. Every GET has one. */
  readonly head?: string;
  readonly handle: (request: FastifyRequest, reply: FastifyReply) => Promise<unknown>;
}

/** The parameter that takes the rest of a path. */
const REST_OF_PATH = /\{(?:key|name)\}$/;

export function parametersOf(path: string): string[] {
  return [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => name ?? "");
}

/** @param options.valueBytesMax Longest body of raw bytes. */
export function registerRoutes(
  app: FastifyInstance,
  routes: readonly Route[],
  { valueBytesMax }: { readonly valueBytesMax: number },
): void {
  for (const route of routes.filter(({ body }) => body?.bytes !== true)) registerOne(app, route);
  // Routes that accept raw bytes have their own scope. Other routes answer 415.
  void app.register(async (scope) => {
    takeBytes(scope, valueBytesMax);
    for (const route of routes.filter(({ body }) => body?.bytes === true)) registerOne(scope, route);
  });
}

function registerOne(app: FastifyInstance, { method, path, query, body, forApps, handle }: Route): void {
  const bodySchema =
    body && (body.bytes === true ? { content: { "application/json": { schema: body.schema } } } : body.schema);
  app.route({
    method,
    url: path.replace(REST_OF_PATH, "*").replace(/\{(\w+)\}/g, ":$1"),
    schema: { querystring: closed(query ?? {}, Object.keys(query ?? {})), ...(bodySchema && { body: bodySchema }) },
    ...(body?.optional === true && { preValidation: emptyBody }),
    ...(body?.exact === true && { preValidation: requireBody }),
    ...(body?.bytesMax !== undefined && { bodyLimit: body.bytesMax }),
    config: { forApps, exact: body?.exact, bytesMax: body?.bytesMax },
    handler: handle,
  });
}

export function isForApps({ routeOptions }: FastifyRequest): boolean {
  return (routeOptions.config as Pick<Route, "forApps">).forApps === true;
}

async function emptyBody(request: FastifyRequest): Promise<void> {
  request.body ??= {};
}

/** Validation would turn a missing body into null. */
async function requireBody({ body }: FastifyRequest): Promise<void> {
  if (body === undefined) throw new KvError("BAD_REQUEST", 'the body is empty; send JSON, such as {"item": "tea"}');
}

/** Why no route matches: the path is unknown, or it has other methods. */
export function unroutable(routes: readonly Route[]): (method: string, url: string) => KvError {
  const patterns = new Map<string, { readonly pattern: RegExp; readonly methods: string[] }>();
  for (const { path, method } of routes) {
    const source = path.replace(REST_OF_PATH, ".*").replace(/\{\w+\}/g, "[^/]+");
    const known = patterns.get(path) ?? { pattern: new RegExp(`^${source}$`, "s"), methods: [] };
    known.methods.push(...(method === "GET" ? ["GET", "HEAD"] : [method]));
    patterns.set(path, known);
  }
  return (method, url) => {
    const path = url.split("?", 1)[0] ?? "";
    const found = [...patterns.values()].find(({ pattern }) => pattern.test(path));
    if (!found) return new KvError("NO_SUCH_PATH", `no such path: ${path.slice(0, 200)}; /docs lists all`);
    const allow = found.methods.join(", ");
    return new KvError("METHOD_NOT_ALLOWED", `${method} is no method of this path; it has ${allow}`, { allow });
  };
}

// Request bodies. JSON is UTF-8, unless it has a byte-order mark. Encoded bodies (gzip) are
// rejected: they would be stored compressed, and returned without their Content-Encoding.

/** Accepts JSON only. */
export function takeJson(app: FastifyInstance): void {
  app.removeAllContentTypeParsers();
  // axios, Ruby and Java give a POST without a body the type of a form.
  app.addContentTypeParser("*", ({ headers }, _payload, done) =>
    done(hasBody(headers) ? new errorCodes.FST_ERR_CTP_INVALID_MEDIA_TYPE() : null),
  );
  app.addContentTypeParser("application/json", { parseAs: "buffer" }, ({ routeOptions }, body, done) => {
    try {
      const { exact, bytesMax } = routeOptions.config as Pick<BodyForm, "exact" | "bytesMax">;
      const text = textOfBody(body as Buffer);
      if (bytesMax !== undefined) checkMostlyText(text);
      const value = jsonOf(exact === true ? text : withCountersAsText(text));
      if (exact === true) checkExactIntegers(text);
      done(null, value);
    } catch (error) {
      done(error as KvError);
    }
  });
}

/**
 * A number with a name of two or three letters, which may be escaped. It cannot match inside a
 * string, where quotes are escaped.
 */
const SHORT_FIELD =
  /("(?:[a-z]|\\u00[\dA-Fa-f]{2}){2,3}")\s*:\s*(-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)(?=\s*[,}])/g;
const COUNTER_FIELDS = new Set<unknown>(["by", "min", "max"]);

/** Other languages send 64-bit integers as JSON numbers, and JSON.parse would round them. */
function withCountersAsText(json: string): string {
  return json.replace(SHORT_FIELD, (field: string, name: string, number: string) => {
    const isRounded = Math.abs(Number(number)) > Number.MAX_SAFE_INTEGER && COUNTER_FIELDS.has(JSON.parse(name));
    return isRounded ? `${name}:"${integerDigits(number) ?? number}"` : field;
  });
}

function hasBody(headers: IncomingHttpHeaders): boolean {
  return (headers["content-length"] ?? "0") !== "0" || headers["transfer-encoding"] !== undefined;
}

/** What a long body may have outside its strings. */
const JSON_STRUCTURE_CHARS_MAX = 1024 * 1024;
const [SPACE, QUOTE, BACKSLASH] = [0x20, 0x22, 0x5c];

/**
 * A body of `[{},{},…]` takes twenty times its size when it is parsed.
 * @throws KvError TOO_LARGE
 */
function checkMostlyText(body: string): void {
  if (body.length <= JSON_STRUCTURE_CHARS_MAX) return;
  let structureChars = 0;
  for (let at = 0; at < body.length; at++) {
    const char = body.charCodeAt(at);
    if (char > SPACE) structureChars++;
    if (char !== QUOTE) continue;
    for (at++; at < body.length && body.charCodeAt(at) !== QUOTE; at++) if (body.charCodeAt(at) === BACKSLASH) at++;
  }
  if (structureChars <= JSON_STRUCTURE_CHARS_MAX) return;
  throw new KvError("TOO_LARGE", "the body has too many items; nothing was changed: split it");
}

/** Accepts everything else as bytes, up to `bytesMax`. */
export function takeBytes(app: FastifyInstance, bytesMax: number): void {
  app.addContentTypeParser("*", { parseAs: "buffer", bodyLimit: bytesMax }, (_request, body, done) => done(null, body));
}

/** The text of a JSON body. @throws KvError BAD_REQUEST */
export function textOfBody(body: Buffer): string {
  const text = decode(body);
  if (text === undefined) throw new KvError("BAD_REQUEST", 'the body is not UTF-8; send other bytes as {"base64": …}');
  return text;
}

/**
 * Undefined if there is no body: some clients always send a Content-Type.
 * @throws KvError BAD_REQUEST
 */
export function jsonOf(body: string): unknown {
  if (body === "") return undefined;
  try {
    return JSON.parse(body);
  } catch (error) {
    // Only the position, because the message can quote the value.
    const where = / at position \d+(?: \(line \d+ column \d+\))?$/.exec((error as Error).message)?.[0] ?? "";
    throw new KvError("BAD_REQUEST", `the body is not JSON${where}; check its quotes and commas`);
  }
}

/** Node.js removes only the coding `chunked`. @throws KvError UNSUPPORTED_MEDIA_TYPE */
export function refuseEncoded(headers: IncomingHttpHeaders): void {
  refuseCoding("Content-Encoding", headers["content-encoding"], /^identity$/i);
  refuseCoding("Transfer-Encoding", headers["transfer-encoding"], /^(?:(?:identity|chunked)[\s,]*)*$/i);
}

function refuseCoding(field: string, coding: string | undefined, supported: RegExp): void {
  if (coding === undefined || supported.test(coding)) return;
  const text = `${field}: ${coding.slice(0, 32)} is not supported; send the body uncompressed`;
  throw new KvError("UNSUPPORTED_MEDIA_TYPE", text);
}

/**
 * A part, as `curl -C` sends it to resume an upload, would replace the whole value (RFC 9110, 14.5).
 * @throws KvError BAD_REQUEST
 */
export function refusePartial(headers: IncomingHttpHeaders): void {
  const range = headers["content-range"];
  if (range === undefined || !hasBody(headers)) return;
  const [, last, length] = /^bytes[ =]0-(\d+)\/(\d+)$/i.exec(range) ?? [];
  if (Number(last) + 1 === Number(length)) return;
  throw new KvError("BAD_REQUEST", "Content-Range: a body cannot be sent in parts; send all of it");
}

/**
 * If one escape of a parameter is malformed, fastify leaves all of them as they are. That suits
 * `100%effective`. With a real escape in it, a scan or a watch would silently get another prefix.
 * @throws KvError BAD_REQUEST
 */
export function refuseUndecodable(url: string): void {
  const queryAt = url.indexOf("?");
  if (queryAt < 0) return;
  const isEscape = (run: string): boolean => percentDecoded(run) !== undefined || /%ED%[AB]/i.test(run);
  for (const parameter of url.slice(queryAt).split("&")) {
    if (percentDecoded(parameter) !== undefined || !parameter.match(/(?:%[\da-f]{2})+/gi)?.some(isEscape)) continue;
    const text = "query: is not valid text; send UTF-8 without unpaired surrogates, and write a % as %25";
    throw new KvError("BAD_REQUEST", text);
  }
}

/** Undefined if an escape is malformed. */
export function percentDecoded(text: string): string | undefined {
  if (!text.includes("%")) return text;
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}
