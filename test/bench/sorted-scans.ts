// How long the first page of a sorted scan takes, beside one `get`:
//
//   npx tsc && node dist/test/bench/sorted-scans.js
//
// 100,000 keys have the same partition key, so they are in one slot of three nodes. A page has 20 keys
// with their values. The three operations take turns, so what else the machine does slows all of
// them.
import { connect, type KvClient } from "../../shared/client/client.ts";
import { closeClusters, ClusterProcess } from "../support/processes/cluster-process.ts";

const KEYS = 100_000;
const ROUNDS = 300;
const PREFIX = "list~";
const keyOf = (n: number): string => PREFIX + String(n).padStart(8, "0");

async function main(): Promise<void> {
  const cluster = await ClusterProcess.start();
  const kv = await connect(cluster.address, { timeoutMs: 30_000 });
  await fill(kv, KEYS, 2 * KEYS);
  await measure(kv, "100,000 keys");
  let next = 2 * KEYS;
  const adding = setInterval(() => void kv.put(keyOf(next++), "x".repeat(100)).catch(() => undefined), 1);
  await measure(kv, "while a key is added each millisecond");
  clearInterval(adding);
  await fill(kv, 0, KEYS);
  await kv.deleteMany(Array.from({ length: KEYS }, (_, n) => keyOf(n)));
  await measure(kv, "after 100,000 deletes at the front");
  await kv.close();
  await closeClusters();
}

async function fill(kv: KvClient, from: number, to: number): Promise<void> {
  const value = "x".repeat(100);
  await kv.putMany(Array.from({ length: to - from }, (_, n) => [keyOf(from + n), value] as const));
}

async function measure(kv: KvClient, what: string): Promise<void> {
  const page = { prefix: PREFIX, pageKeys: 20, values: true };
  const operations = {
    get: () => kv.get(keyOf(KEYS + Math.floor(Math.random() * KEYS))),
    forwards: () => kv.scanPage(page),
    backwards: () => kv.scanPage({ ...page, reverse: true }),
  };
  const times = new Map<string, number[]>();
  for (let round = 0; round < ROUNDS; round++)
    for (const [name, operation] of Object.entries(operations)) {
      const startedAt = performance.now();
      await operation();
      times.set(name, [...(times.get(name) ?? []), performance.now() - startedAt]);
    }
  const median = (name: string): number => times.get(name)?.sort((a, b) => a - b)[ROUNDS / 2] ?? 0;
  const ratios = ["forwards", "backwards"].map((name) => `${name} ${(median(name) / median("get")).toFixed(2)}`);
  process.stdout.write(`${what}: get ${median("get").toFixed(2)} ms; ${ratios.join(", ")} times as long\n`);
}

await main();
