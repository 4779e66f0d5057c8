// Lets the leader of any release purge tombstones after seconds, and not after ten minutes.
//
// The program has no such switch, so this module hook replaces the default while it loads `dist/`.
// Pass it to Node.js with `--import`.
import assert from "node:assert/strict";
import { register } from "node:module";
import { isMainThread } from "node:worker_threads";

const DEFAULT = "collectAfterMs: TOMBSTONE_GC_AFTER_MS";

/** @type {import("node:module").LoadHook} */
export const load = async (url, context, next) => {
  const loaded = await next(url, context);
  if (!url.endsWith("dist/coordinator/core/leader.js")) return loaded;
  const source = Buffer.from(loaded.source).toString();
  assert.ok(source.includes(DEFAULT), `${url} lacks "${DEFAULT}"`);
  return { ...loaded, source: source.replace(DEFAULT, "collectAfterMs: 2000") };
};

if (isMainThread) register(import.meta.url);
