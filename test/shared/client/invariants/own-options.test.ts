// Concurrent calls share batches, commits and reads. Each still gets its own options.
import { describe, expect, test } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { toArray } from "../../../support/to-array.ts";
import { declared } from "../collections/users.ts";
import { useStore } from "../transactions/stores.ts";

const HOUR_MS = 3_600_000;
const HOURS = [3, 3, 1, 2, 1, 3];

type Write = (kv: KvClient, id: string, options: { readonly ttlMs: number }) => Promise<unknown>;

/** Each stores one key, in which `id` occurs. */
const WRITES: Record<string, Write> = {
  put: (kv, id, options) => kv.put(id, "", options),
  putMany: (kv, id, options) => kv.putMany([[id, ""]], options),
  increment: (kv, id, options) => kv.increment(id, 1, options),
  commit: (kv, id, options) => kv.atomic().put(id, "", options).commit(),
  transaction: (kv, id, options) => kv.transaction((tx) => tx.put(id, "", options)),
  "users.insert": (kv, id, options) => declared({}, kv).insert({ id }, options),
  "stream.add": (kv, id, options) => kv.stream("log", options).add(id),
};

describe.each(["open", "a cluster"] as const)("on %s", (kind) => {
  const fresh = useStore(kind);

  test.each(Object.entries(WRITES))("each concurrent %s keeps its TTL", async (_, write) => {
    const kv = fresh();
    await declared({}, kv).prepare();
    await Promise.all(HOURS.map((hours, at) => write(kv, `call${at}`, { ttlMs: hours * HOUR_MS })));
    const entries = await toArray(kv.scan({ values: true }));
    const ttls = HOURS.map(
      (_hours, at) => entries.find((entry) => (entry.key + entry.text()).includes(`call${at}`))?.ttlMs,
    );
    expect(ttls.map((ttlMs = 0) => Math.round(ttlMs / HOUR_MS))).toEqual(HOURS);
  });
});
