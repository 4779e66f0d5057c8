// The fast path of `open` for writes (C19), on the real engine and event loop.
import { expect, onTestFinished, test, vi } from "vitest";
import { Link } from "../../../coordinator/core/replicas/link.ts";
import type { KvClient, KvError } from "../../../shared/client/client.ts";
import { nextIteration } from "../../../shared/process/timers.ts";
import { simulateThresholds } from "../../simulation/mutants/switches.ts";
import { between, pick } from "../../simulation/world/random.ts";
import { SimulatedFiles } from "../../support/engine/files.ts";
import { LONG } from "../../support/long.ts";
import { soon } from "../../support/polling.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { opened, openedOnSimulated, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

const KEYS = ["a", "b", "p~1", "p~2"] as const;
/** Around the limits for a direct read, for a request without JSON, and for one batch. */
const VALUES = [
  "",
  "1",
  "7",
  '"\u0001日本語😀',
  new Uint8Array([0, 255]),
  ...[5_000, 17_000, 70_000].map((bytes) => "x".repeat(bytes)),
] as const;

/** Random calls, of which some overlap. @returns their results, without versions and times */
async function runRandomCalls(kv: KvClient, seed: number): Promise<string[]> {
  const random = seededRandom(seed);
  const [key, value] = [() => pick(random, KEYS), () => pick(random, VALUES)];
  const options = () =>
    pick(random, [
      {},
      { ifAbsent: true },
      { ifValue: "1" },
      { keepTtl: true },
      { ttlMs: 3_600_000 },
      { expiresAt: new Date(1) },
    ]);
  const calls: (() => Promise<unknown>)[] = [
    () => kv.put(key(), value()),
    () => kv.put(key(), value(), options()),
    () => kv.delete(key()),
    () => kv.increment(key(), 1, { max: 8 }),
    () => kv.append(key(), "0"),
    () => kv.atomic().put(key(), value(), options()).increment(key()).commit(),
    () => kv.atomic().check(key(), null).delete(key()).put(key(), value()).commit(),
    () => kv.get(key()).then((entry) => entry && { value: entry.bytes.length, found: entry.expiresAt !== undefined }),
  ];
  const results: Promise<string>[] = [];
  for (let step = 0; step < (LONG ? 2_000 : 150); step++) {
    const call = pick(random, calls)!();
    results.push(
      call.then(
        (result) => JSON.stringify(result, ["value", "found", "applied", "bytes"]),
        ({ code }: KvError) => code,
      ),
    );
    const pause = between(random, 0, 3);
    if (pause > 0) await (pause === 1 ? nextIteration() : Promise.all(results));
  }
  return await Promise.all(results);
}

test(`a random program gets the same answers on both paths (seed ${SEED})`, async () => {
  const kv = await opened(":memory:");
  const fast = await runRandomCalls(kv.prefix("fast/"), SEED);
  simulateThresholds({ "coordinator/core/transactions/one-batch.ts ONE_BATCH_BYTES_MAX": -1 });
  onTestFinished(() => simulateThresholds());
  expect(fast).toEqual(await runRandomCalls(kv.prefix("ordinary/"), SEED));
});

test("writes of unused keys send no line to the node, and reach a watcher", async () => {
  const kv = await opened(":memory:");
  await kv.atomic().put("first", "1").commit(); // waits for the handshake with the node
  const copy = await kv.live({ prefix: "k" });
  const enqueue = vi.spyOn(Link.prototype, "enqueue");
  const { version } = await kv.put("k1", "1", { ttlMs: 3_600_000 });
  await kv.atomic().check("k1", version).put("k2", "2").increment("k3").commit();
  await kv.increment("k3");
  await kv.delete("k1");
  expect(enqueue).not.toHaveBeenCalled();
  await soon(() => expect([...copy.keys()].sort()).toEqual(["k2", "k3"]));
  copy.close();
  expect(await textOf(kv, "k3")).toBe("2");
});

test("an iteration of the event loop blocks for one sync at most, however many clients write", async () => {
  const syncs = { now: 0, most: 0 };
  // It begins before the store, so it stays the first callback of each iteration.
  let marker = setImmediate(function mark() {
    syncs.now = 0;
    marker = setImmediate(mark);
  });
  onTestFinished(() => clearImmediate(marker));
  const files = new SimulatedFiles(1);
  const open = files.open.bind(files);
  files.open = async (...given) => {
    const file = await open(...given);
    const write = file.writeBlocking.bind(file);
    file.writeBlocking = (bytes, offset) => {
      syncs.most = Math.max(syncs.most, ++syncs.now);
      write(bytes, offset);
    };
    return file;
  };
  const clients = [await openedOnSimulated(files), await opened(), await opened()];
  await Promise.all(clients.map((kv, index) => runRandomCalls(kv.prefix(`${index}/`), SEED + index)));
  expect(syncs.most).toBe(1);
});
