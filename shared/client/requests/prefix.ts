// Key namespaces, for `kv.prefix("app1:")` and for the hidden prefix of an application.
//
// requests/operation.ts adds the prefix to the keys of an operation, and strips it from the result
// or error. So among the client's methods, only `watch` and `live` handle prefixes themselves.

import { KvError } from "../../errors.ts";
import { KEY_BYTES_MAX } from "../../limits.ts";
import type { ScanAnswer } from "../../protocol/client-messages.ts";
import { quotedKey } from "../../text.ts";
import { checkKey } from "../values/options.ts";
import type { ClientMessage } from "../connection/wire.ts";

/** @throws KvError TOO_LARGE, … The limits apply to the key with its prefix. */
export function wholeKey(prefix: string, key: string): string {
  const whole = prefix + key;
  checkKey(whole);
  return whole;
}

/**
 * Like `wholeKey`, for a prefix and a key that are valid. Checks only what joining them can break.
 */
function joined(prefix: string, key: string): string {
  const isSafe = (prefix.length + key.length) * 3 <= KEY_BYTES_MAX && !prefix.startsWith("\u007f");
  return isSafe ? prefix + key : wholeKey(prefix, key);
}

/** @param message Its keys are valid, and have no prefix yet. */
export function withPrefix(message: ClientMessage, prefix: string): ClientMessage {
  // The hot path. Literals have the same shapes as messages without a prefix, and copies do not.
  if (message.op === "get") return { op: "get", key: joined(prefix, message.key), consistency: message.consistency };
  if ("more" in message) {
    const { op, key, value, ttlMs, consistency, operation, more } = message;
    return { op, key: joined(prefix, key), value, ttlMs, consistency, operation, more };
  }
  const whole = <Named extends { readonly key: string }>(named: Named): Named => ({
    ...named,
    key: wholeKey(prefix, named.key),
  });
  if (message.op === "atomic")
    return { ...message, checks: message.checks.map(whole), changes: message.changes.map(whole) };
  if (message.op === "snapshot") return { ...message, checks: message.checks.map(whole) };
  if (message.op === "scan") return { ...message, prefix: wholeKey(prefix, message.prefix ?? "") };
  const text = "count estimates all keys of the cluster, not those with a prefix";
  throw new KvError(
    "BAD_REQUEST",
    `${text}: call it on the client that connect returned, or count a partition with the option prefix`,
  );
}

/** Drops a key that equals the prefix, because it would become the empty key. */
export function withoutPrefix({ keys, entries, ...rest }: ScanAnswer, prefix: string): ScanAnswer {
  const own = (key: string): string => key.slice(prefix.length);
  return {
    ...rest,
    keys: keys.map(own).filter((key) => key !== ""),
    ...(entries && { entries: entries.map((entry) => ({ ...entry, key: own(entry.key) })).filter(({ key }) => key) }),
  };
}

/** The ways in which a message quotes a key. */
const QUOTINGS: readonly ((key: string) => string)[] = [(key) => `"${key}"`, JSON.stringify, quotedKey];

/** An error is about the key in its details, or else about any key of the request. */
export function errorWithoutPrefix(error: KvError, request: ClientMessage, prefix: string): KvError {
  const { code, details } = error;
  const met = request.op === "scan" ? details["key"] : undefined;
  const keys = typeof met === "string" ? [met.slice(prefix.length)] : keysIn(request);
  const named = keys.find((key) => details["key"] === prefix + key);
  // Short keys first, so that a key that itself begins with the prefix loses it only once.
  const candidates = named === undefined ? keys.toSorted((a, b) => a.length - b.length) : [named];
  let { message } = error;
  for (const key of candidates)
    for (const quoted of QUOTINGS) message = message.replaceAll(quoted(prefix + key), () => quoted(key));
  if (named !== undefined) return new KvError(code, message, { ...details, key: named });
  return error.message === message ? error : new KvError(code, message, details);
}

export function keysIn(message: ClientMessage): readonly string[] {
  if (message.op === "atomic") return [...message.checks, ...message.changes].map(({ key }) => key);
  if (message.op === "snapshot") return message.checks.map(({ key }) => key);
  return "key" in message ? [message.key] : [];
}
