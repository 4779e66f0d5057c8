// Scans and watches list keys, and then read their values. Those pass through the leader, and many
// clients do this concurrently, so each may only ask for a few large values at a time.
import { expect, test } from "vitest";
import { A, B, C, FIRST, ScriptedCluster } from "./scripts/script.ts";
import { Watchers } from "./workloads/watchers.ts";
import { wireBytes } from "./world/wire-copy.ts";

const MIB = 1024 * 1024;
const VALUE = "x".repeat(MIB);

function filled(keys: readonly string[]): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 4 });
  for (const key of keys) cluster.must({ op: "put", key, value: VALUE });
  cluster.world.runFor(100);
  return cluster;
}

function keysOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}${index}`);
}

/** From now on, counts the large values that the leader gets, and those not passed on yet. */
function meter({ world }: ScriptedCluster): { read: number; heldMax: number } {
  const values = { read: 0, heldMax: 0 };
  let sent = 0;
  world.network.intercept = ({ from, message }) => {
    const count = Math.floor(wireBytes(message) / MIB);
    if (from === A || from === B || from === C) values.read += count;
    if (from === FIRST) sent += count;
    values.heldMax = Math.max(values.heldMax, values.read - sent);
    return undefined;
  };
  return values;
}

test("a scan reads each large value once", () => {
  const keys = keysOf("photo ", 12);
  const cluster = filled(keys);
  const values = meter(cluster);
  const found: string[] = [];
  let cursor: unknown;
  do {
    const page = cluster.must({ op: "scan", prefix: "photo ", values: true, ...(cursor !== undefined && { cursor }) });
    found.push(...(page["keys"] as string[]));
    cursor = page["cursor"];
  } while (cursor !== undefined);
  expect(found.sort()).toEqual(keys.sort());
  expect(values.read).toBe(keys.length);
});

test.each([
  { watches: 1, each: 12, heldMax: 2 },
  { watches: 24, each: 2, heldMax: 32 },
])("$watches watches of $each large values each hold at most $heldMax in the leader", ({ watches, each, heldMax }) => {
  const prefixes = keysOf("album ", watches).map((name) => `${name}~`);
  const keys = prefixes.flatMap((prefix) => keysOf(prefix, each));
  const cluster = filled(keys);
  const values = meter(cluster);
  const watchers = new Watchers(cluster.world, prefixes);
  watchers.start();
  cluster.world.runFor(5_000);
  for (const key of keys) expect(watchers.wrongAbout(key, VALUE) === undefined, key).toBe(true);
  expect(values.heldMax).toBeLessThanOrEqual(heldMax);
});
