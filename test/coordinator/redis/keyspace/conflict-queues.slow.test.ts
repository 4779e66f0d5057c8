// Transactions that share only some of their keys are not batched, but take turns.
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { encode } from "../../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
import { startCluster } from "../../../support/test-cluster.ts";
import { PATIENT } from "../../../support/patient.ts";

const CLIENTS = 30;
const INCR_ALL = "for _, key in ipairs(KEYS) do redis.call('incr', key) end return 1";
const script = (keys: readonly string[]) => [["eval", INCR_ALL, String(keys.length), ...keys]];
const transaction = (keys: readonly string[]) => [["multi"], ...keys.map((key) => ["incr", key]), ["exec"]];

test.each([
  ["scripts with one shared key", (id: number) => script([`user${id}`, "total"])],
  ["transactions with one shared key", (id: number) => transaction([`user${id}`, "total"])],
  [
    "both, with shared keys in any order",
    (id: number) =>
      (id % 3 ? script : transaction)(id % 2 ? ["total", "other", `user${id}`] : ["other", "total", `user${id}`]),
  ],
])("30 concurrent %s all commit, in a few runs each", async (_what, requestsOf) => {
  await using cluster = await startCluster();
  await using kv = await cluster.connect(PATIENT);
  const commits = vi.spyOn(kv, "atomic");
  const context = createContext({ kv });
  const clients = Array.from({ length: CLIENTS }, async (_, id) => {
    const session = new RedisSession(context, { id, peer: "test" });
    for (const request of requestsOf(id)) expect(encode(await session.execute(request), 2)).not.toMatch(/^-/);
  });
  await Promise.all(clients);
  expect((await kv.get("total"))?.text()).toBe(String(CLIENTS));
  expect(commits.mock.calls.length).toBeLessThan(5 * CLIENTS);
});

test.each([
  ["reads", [["multi"], ["llen", "queue"], ["llen", "other"], ["exec"]]],
  ["writes", [["rpoplpush", "queue", "other"]]],
])("a transaction that %s is not starved by producers that never conflict", async (_what, requests) => {
  await using cluster = await startCluster();
  await using kv = await cluster.connect(PATIENT);
  const context = createContext({ kv });
  const [producer, worker] = [1, 2].map((id) => new RedisSession(context, { id, peer: "test" })) as [
    RedisSession,
    RedisSession,
  ];
  const push = async () => await producer.execute(["lpush", "queue", "job"]);
  await push();
  // Each commit of the worker gives one more push the time to finish first.
  const pushes: Promise<unknown>[] = [];
  const begin = kv.atomic.bind(kv);
  vi.spyOn(kv, "atomic").mockImplementation(() => {
    const atomic = begin();
    const commit = atomic.commit.bind(atomic);
    pushes.push(push());
    atomic.commit = (options) => Promise.race([pushes.at(-1), sleep(200)]).then(() => commit(options));
    return atomic;
  });
  for (const request of requests) expect(encode(await worker.execute(request), 2)).not.toMatch(/^-/);
  for (const length of await Promise.all(pushes)) expect(length).toBeGreaterThan(0);
  expect(pushes.length).toBeLessThan(10);
});
