// Key namespaces, for `kv.prefix("app1:")`.
//
// `runWithPrefix` adds the prefix to the keys of an operation, and strips it from the result or
// error. So among the client's methods, only `watch` and `live` handle prefixes themselves.

import { KvError } from "../errors.ts";
import type { ScanAnswer } from "../protocol/client-messages.ts";
import type { OperationRunner, TimeLimits, ToResult } from "./requests/operation.ts";
import { checkKey } from "./options.ts";
import type { ClientMessage } from "./connection/wire.ts";

/** @param message Its keys have no prefix yet. */
export async function runWithPrefix<Message extends ClientMessage, Result>(
  runner: OperationRunner,
  prefix: string,
  message: Message,
  limits: TimeLimits,
  toResult: ToResult<Message, Result>,
): Promise<Result> {
  const toOwnResult = toResult as (answer: object | null, message: ClientMessage) => Result;
  try {
    return await runner.run(withPrefix(message, prefix), limits, (answer: object | null) =>
      toOwnResult(message.op === "scan" ? withoutPrefix(answer as ScanAnswer, prefix) : answer, message),
    );
  } catch (error) {
    throw error instanceof KvError ? errorWithoutPrefix(error, message, prefix) : error;
  }
}

/** @throws KvError TOO_LARGE, … The limits apply to the key with its prefix. */
export function wholeKey(prefix: string, key: string): string {
  const whole = prefix + key;
  checkKey(whole);
  return whole;
}

function withPrefix(message: ClientMessage, prefix: string): ClientMessage {
  const whole = <Named extends { readonly key: string }>(named: Named): Named => ({
    ...named,
    key: wholeKey(prefix, named.key),
  });
  if (message.op === "atomic")
    return { ...message, checks: message.checks.map(whole), changes: message.changes.map(whole) };
  if (message.op === "scan") return { ...message, prefix: wholeKey(prefix, message.prefix ?? "") };
  if (message.op !== "stats") return whole(message);
  const text = "count estimates all keys of the cluster, not those with a prefix";
  throw new KvError(
    "BAD_REQUEST",
    `${text}: call it on the client that connect returned, or count a partition with the option prefix`,
  );
}

/** Drops a key that equals the prefix, because it would become the empty key. */
function withoutPrefix({ keys, entries, ...rest }: ScanAnswer, prefix: string): ScanAnswer {
  const own = (key: string): string => key.slice(prefix.length);
  return {
    ...rest,
    keys: keys.map(own).filter((key) => key !== ""),
    ...(entries && { entries: entries.map((entry) => ({ ...entry, key: own(entry.key) })).filter(({ key }) => key) }),
  };
}

function errorWithoutPrefix(error: KvError, message: ClientMessage, prefix: string): KvError {
  const { code, details } = error;
  const isNamed = (key: string): boolean =>
    details["key"] === prefix + key || error.message.includes(`"${prefix}${key}"`);
  const named = keysIn(message).find(isNamed);
  if (named === undefined) return error;
  const text = error.message.replaceAll(`"${prefix}${named}"`, `"${named}"`);
  return new KvError(code, text, details["key"] === undefined ? details : { ...details, key: named });
}

function keysIn(message: ClientMessage): readonly string[] {
  if (message.op === "atomic") return [...message.checks, ...message.changes].map(({ key }) => key);
  return "key" in message ? [message.key] : [];
}
