// Helpers that the adapters share: argument checks, TTL rounding, one retry, and delete by prefix.

import { badRequest, KvError } from "../errors.ts";
import { TTL_MS_MAX } from "../limits.ts";
import type { KvClient, PutOptions } from "../client/client.ts";
import { outside } from "../client/context/function-run.ts";
import { hidesContents } from "../client/values/options.ts";

export interface AdapterOptions {
  /** The prefix of all keys of this adapter. Clearing the adapter deletes no other keys. */
  readonly prefix?: string | undefined;
}

/** @throws KvError BAD_REQUEST if `kv` is no client, or an option is not one of `names` */
export function checkAdapter(kv: KvClient, options: AdapterOptions, names: readonly string[] = ["prefix"]): void {
  if (typeof (kv as Partial<KvClient> | undefined)?.increment !== "function")
    throw badRequest("the first argument must be a client: pass the result of `await connect(…)`");
  if (hidesContents(options)) throw badRequest("the options must be a plain object");
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) throw badRequest(`there is no option ${unknown}, only ${names.join(", ")}`);
  const { prefix } = options;
  if (prefix !== undefined && (typeof prefix !== "string" || prefix === ""))
    throw badRequest("prefix must have at least one character, or clearing would delete all keys of the cluster");
}

/**
 * The object, with methods that are never part of a transaction. A library has no `tx` to pass, and
 * may swallow a refusal: its user would lose a session, or keep a stale value in the cache.
 */
export function detached<Target extends object>(target: Target): Target {
  return new Proxy(target, {
    get(_target, name): unknown {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]): unknown => outside(() => Reflect.apply(member, target, args));
    },
  });
}

/**
 * Fails fast while the cluster is down, for adapters whose data is dispensable. Otherwise every
 * request of the application would wait for its timeout.
 * @throws KvError NO_LEADER
 */
export function checkReachable(kv: KvClient): void {
  const { isReachable }: Partial<KvClient> = kv; // the application may pass its own wrapper
  if (isReachable === false)
    throw new KvError("NO_LEADER", "the cluster does not answer at the moment; nothing was sent");
}

/** Libraries allow any TTL. Holdfast takes whole milliseconds, from 1 ms to ten years. */
export function wholeTtl(ms: number): number {
  return Math.min(Math.max(Math.ceil(ms), 1), TTL_MS_MAX);
}

/**
 * Stores a value, or deletes the key if the TTL is not positive. With the shortest TTL instead, a
 * fast read would still find the value.
 */
export function putUnlessExpired(
  kv: KvClient,
  key: string,
  value: string,
  ttlMs: number | undefined,
  options: Pick<PutOptions, "consistency" | "ifVersion"> = {},
): Promise<unknown> {
  if (ttlMs !== undefined && ttlMs <= 0) return kv.delete(key, options);
  return kv.put(key, value, { ...options, ttlMs: ttlMs === undefined ? undefined : wholeTtl(ttlMs) });
}

/**
 * Retries a write once if its outcome is unknown, as in a failover. Most libraries would fail the
 * user's request instead. The write must be harmless if it is applied twice.
 */
export async function atLeastOnce<Result>(write: () => Promise<Result>): Promise<Result> {
  try {
    return await write();
  } catch (error) {
    if (!(error instanceof KvError) || error.outcome !== "unknown") throw error;
    return await write().catch(() => {
      throw error; // the first attempt may have been applied, even if the second one failed
    });
  }
}

/** @param isOwn Default: all keys with the prefix. */
export async function deleteAll(kv: KvClient, prefix: string, isOwn?: (key: string) => boolean): Promise<void> {
  if (!isOwn) return void (await kv.deletePrefix(prefix));
  let cursor: string | undefined;
  do {
    const page = await kv.scanPage({ prefix, cursor, pageKeys: 1_000 });
    await Promise.all(page.keys.filter(isOwn).map((key) => kv.delete(key, { found: false })));
    ({ cursor } = page);
  } while (cursor !== undefined);
}

export async function* batchesOf<Item>(
  items: AsyncIterable<Item> | Iterable<Item>,
  size: number,
): AsyncGenerator<Item[], void> {
  const batch: Item[] = [];
  for await (const item of items) {
    batch.push(item);
    if (batch.length === size) yield batch.splice(0);
  }
  if (batch.length > 0) yield batch;
}

const CHUNK_ITEMS_DEFAULT = 500;

/** An async `map` that runs one chunk of items concurrently at a time. */
export async function mapInChunks<Item, Result>(
  items: readonly Item[],
  work: (item: Item) => Promise<Result>,
  chunkItems = CHUNK_ITEMS_DEFAULT,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let at = 0; at < items.length; at += chunkItems)
    results.push(...(await Promise.all(items.slice(at, at + chunkItems).map(work))));
  return results;
}
