// Lowers limits that a short life would not reach: until then, what they bound looks like a leak.
//
// The program has no switches, so this module hook replaces the constants while it loads `dist/`.
// Pass it to Node.js with `--import`.
import assert from "node:assert/strict";
import { register } from "node:module";
import { isMainThread } from "node:worker_threads";

/** @type {[file: string, constant: string, value: number][]} */
const LIMITS = [
  ["dist/shared/limits.js", "READ_CACHE_BYTES", 1024 * 1024],
  ["dist/shared/limits.js", "RECEIPTS_BYTES_MAX", 1024 * 1024],
  ["dist/shared/adapters/bullmq/store/transaction.js", "CACHED_MAX", 500],
  ["dist/shared/adapters/bullmq/store/schema.js", "EVENT_TTL_MS", 180_000],
];

/** @type {import("node:module").LoadHook} */
export const load = async (url, context, next) => {
  const loaded = await next(url, context);
  const limits = LIMITS.filter(([name]) => url.endsWith(name));
  if (limits.length === 0) return loaded;
  let source = Buffer.from(loaded.source).toString();
  for (const [file, constant, value] of limits) {
    const definition = new RegExp(`(?<=const ${constant} = )[^;]+`);
    assert.ok(definition.test(source), `${file} does not define ${constant}`);
    source = source.replace(definition, String(value));
  }
  return { ...loaded, source };
};

if (isMainThread) register(import.meta.url);
