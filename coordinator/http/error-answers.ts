// Every error is sent as application/problem+json (RFC 9457), wherever it came from. `code` names
// it, `retryable` and `outcome` say what to do, and `type` links to its explanation in /docs.

import { type ErrorCode, ERRORS, KvError } from "../../shared/errors.ts";
import { ATOMIC_BYTES_MAX, lineBytesMax } from "../../shared/limits.ts";
import { withoutAppTokens } from "../../shared/model/token-text.ts";
import { CHALLENGE } from "../../shared/net/http-auth.ts";

export const PROBLEM_TYPE = "application/problem+json; charset=utf-8";

/** The Retry-After of 429 and 503 responses. */
const RETRY_AFTER_S = 1;
/** Details that are not sent as fields. */
const INTERNAL_DETAILS = new Set(["address", "fence", "final", "problemTitle"]);
/** Errors of fastify that deserve a better message. */
const BY_FASTIFY_CODE: Readonly<Record<string, readonly [ErrorCode, (valueBytesMax: number) => string]>> = {
  FST_ERR_CTP_BODY_TOO_LARGE: ["TOO_LARGE", (valueBytesMax) => `the body is too long: ${tooLong(valueBytesMax)}`],
  FST_ERR_CTP_INVALID_MEDIA_TYPE: [
    "UNSUPPORTED_MEDIA_TYPE",
    () => "Content-Type: send application/json. Only PUT /keys/… takes other types, such as text/plain",
  ],
  FST_ERR_BAD_URL: ["BAD_REQUEST", () => "the path is not percent-encoded UTF-8. Write a % in a key as %25"],
};

function tooLong(valueBytesMax: number): string {
  const lists = `a batch ${lineBytesMax(valueBytesMax)} in all, a transaction ${ATOMIC_BYTES_MAX} of keys and values`;
  return `a value has at most ${valueBytesMax} bytes (--max-value), ${lists}`;
}

export interface ProblemAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  /** See the schema `Problem`. */
  readonly body: object;
}

/** @param about.safe The request only reads, so its outcome is never unknown. */
export function problemOf(
  error: KvError,
  about: { readonly safe: boolean; readonly requestId?: string },
): ProblemAnswer {
  const { http, meaning, outcome, retryable } = ERRORS[error.code];
  const details = Object.entries(error.details).filter(([name]) => !INTERNAL_DETAILS.has(name));
  const own = {
    status: http,
    code: error.code,
    detail: withoutAppTokens(error.message),
    retryable,
    outcome: about.safe ? "failed" : outcome,
    type: `/docs#${error.code}`,
    title: error.details["problemTitle"] ?? meaning,
    ...(about.requestId !== undefined && { requestId: about.requestId }),
  };
  // The standard fields come first, for readers in a terminal, and no detail can overwrite them.
  const body = { ...own, ...Object.fromEntries(details), ...own };
  return { status: http, headers: headersOf(error, http), body };
}

function headersOf(error: KvError, status: number): Record<string, string> {
  const { allow, version, key } = error.details;
  return {
    ...((status === 429 || status === 503) && { "retry-after": String(RETRY_AFTER_S) }),
    ...(status === 401 && { "www-authenticate": CHALLENGE }),
    ...(typeof allow === "string" && { allow }),
    // With a key, the version is not that of the requested resource.
    ...(typeof version === "string" && key === undefined && { etag: `"${version}"` }),
  };
}

/** Turns anything that was thrown into a KvError. Unexpected errors become INTERNAL. */
export function kvErrorOf(thrown: unknown, valueBytesMax: number): KvError {
  if (thrown instanceof KvError) return thrown;
  const { code, statusCode, message } = thrown as { code?: unknown; statusCode?: unknown; message?: unknown };
  const text = typeof message === "string" ? message : "the request could not be understood";
  const known = typeof code === "string" ? BY_FASTIFY_CODE[code] : undefined;
  if (known) return new KvError(known[0], known[1](valueBytesMax));
  if (typeof statusCode === "number" && statusCode >= 400 && statusCode < 500) return new KvError("BAD_REQUEST", text);
  return new KvError("INTERNAL", "unexpected error. Search the coordinator's log for the id of this request");
}

/** The HTTP answer as text, for a connection whose request could not be parsed. */
export function rawProblem(error: KvError): string {
  const { status, headers, body } = problemOf(error, { safe: false });
  const text = `${JSON.stringify(body)}\n`;
  const fields = {
    ...headers,
    "content-type": PROBLEM_TYPE,
    "content-length": Buffer.byteLength(text),
    connection: "close",
  };
  const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${error.code}\r\n${lines.join("")}\r\n${text}`;
}
