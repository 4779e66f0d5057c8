// The lock of a stream (S2): a key with a TTL that every add checks for absence. A deletion takes it,
// and so do writers of 0.5, which number their messages themselves. Busy writers would starve both.
import { KvError } from "../../errors.ts";
import type { Entry } from "../values/entry.ts";
import type { OperationOptions } from "../values/options.ts";
import type { StreamClient } from "./store.ts";

/** How long the writers wait if the process with the lock dies. */
export const LOCK_MS = 1_000;
/** The same for a deletion that is so slow that its locks keep expiring. */
export const SLOW_LOCK_MS_MAX = 32 * LOCK_MS;
/** What is left of a lock after the clocks were set back, at most. */
const LOCK_MS_MAX = 60 * LOCK_MS;
const OWNER = /^[\w-]{16}$/;

/**
 * Call it before waiting for a lock. Waiting for any other key of that name might never end.
 * @returns its owner, unless it is free
 * @throws KvError BAD_REQUEST
 */
export async function checkIsLock(
  client: StreamClient,
  key: string,
  options: OperationOptions,
): Promise<string | undefined> {
  const entry = await client.get(key, options);
  if (!entry || isLock(entry)) return entry?.text();
  const text = `${JSON.stringify(key)} is not the lock of a stream: delete it, or give the stream another name`;
  throw new KvError("BAD_REQUEST", `${text}; nothing was changed`, { key });
}

function isLock(entry: Entry): boolean {
  return (entry.ttlMs ?? Infinity) <= LOCK_MS_MAX && entry.isText && OWNER.test(entry.text());
}
