// `kv.prefix("app1:")` is a client whose caller never sees the beginning of its keys.
//
// Every operation of such a client passes through `runWithPrefix`: its keys get the prefix, and its
// result and its error lose it. So the client's methods need not know about prefixes, except for
// `watch`.

import { KvError } from "../errors.ts";
import type { ScanAnswer } from "../protocol/client-messages.ts";
import type { OperationRunner, TimeLimits, ToResult } from "./requests/operation.ts";
import { checkKey } from "./options.ts";
import type { ClientMessage } from "./connection/wire.ts";

/** @param message With keys as the caller knows them. */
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

/** @throws KvError TOO_LARGE, … The limits are those of the whole key. */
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
  throw new KvError("BAD_REQUEST", `${text}: call it on the client that connect returned, or count what scan returns`);
}

/** Leaves out a key that is nothing but the prefix: without it, no client could name that key. */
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
