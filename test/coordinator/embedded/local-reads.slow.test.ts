// A get of `open` calls the node's core. Several clients race it against puts, deletes, expiry and
// transactions, and the simulator's checker judges their history.
import { setImmediate as nextIteration } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import type { KvClient } from "../../../shared/client/client.ts";
import { StorageNode } from "../../../storage-node/core/node.ts";
import { HistoryRecorder, type Operation } from "../../simulation/checkers/history.ts";
import { checkHistory } from "../../simulation/checkers/linearizability.ts";
import { switchOff } from "../../simulation/mutants/switches.ts";
import { LONG } from "../../support/long.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { opened, useDataDirectories } from "./folders.ts";

useDataDirectories();

const ROUNDS = LONG ? 30 : 6;
const STEPS = 40;
const NS_PER_MS = 1e6;

/** Each round has keys of its own, which keeps the checker's search short. */
async function race(clients: readonly KvClient[], round: number): Promise<readonly Operation[]> {
  const random = seededRandom(SEED + round);
  const below = (count: number): number => Math.floor(random() * count);
  const history = new HistoryRecorder({ now: () => Math.round(performance.now() * NS_PER_MS) });
  const keys = [`a${round}`, `p${round}~1`, `p${round}~2`]; // two share a slot
  let values = 0;

  async function get(kv: KvClient, client: number, key: string): Promise<void> {
    const call = history.invoke({ client, op: "get", key });
    const entry = await kv.get(key);
    call.ok({ result: entry ? { value: entry.text(), version: entry.version } : { value: null } });
  }

  async function put(kv: KvClient, client: number, key: string, ttlMs?: number): Promise<void> {
    const value = `v${++values}`;
    const call = history.invoke({ client, op: "put", key, value, ...(ttlMs && { lifetime: ttlMs * NS_PER_MS }) });
    const { version } = await kv.put(key, value, { ttlMs });
    call.ok({ result: { value, version } });
  }

  async function remove(kv: KvClient, client: number, key: string): Promise<void> {
    const call = history.invoke({ client, op: "delete", key });
    call.ok({ found: (await kv.delete(key)).found === true });
  }

  async function transact(kv: KvClient, client: number, key: string): Promise<void> {
    const value = `v${++values}`;
    const written = keys.filter((other) => other !== key);
    const calls = written.map((other) => history.invoke({ client, op: "put", key: other, value }));
    const padded = kv.atomic().put(`padding${client}`, "x".repeat(below(2) * 70_000)); // large ones have journals
    await written.reduce((atomic, other) => atomic.put(other, value), padded).commit();
    for (const call of calls) call.ok();
  }

  const putBriefly = (kv: KvClient, client: number, key: string) => put(kv, client, key, 1 + below(20));
  const writes = [put, putBriefly, remove, transact, transact];
  const run = async (kv: KvClient, client: number): Promise<void> => {
    const isWriter = client % 2 === 0;
    for (let step = 0; step < STEPS; step++) {
      if (isWriter && below(2) === 0) await writes[below(writes.length)]?.(kv, client, keys[below(3)] ?? "");
      else await nextIteration();
      await get(kv, client, keys[below(3)] ?? "");
    }
  };
  await Promise.all([...clients, ...clients].map(run));
  return history.operations();
}

async function violationIn(rounds: number): Promise<string | undefined> {
  const clients = [await opened(), await opened(), await opened()];
  for (let round = 0; round < rounds; round++) {
    const verdict = checkHistory(await race(clients, round));
    if (verdict.ok === false) return verdict.explanation;
    expect(verdict.ok).toBe(true);
  }
  return undefined;
}

test("gets without a message are linearizable", { timeout: 600_000 }, async () => {
  const readAlone = vi.spyOn(StorageNode.prototype, "readAlone");
  expect(await violationIn(ROUNDS)).toBeUndefined();
  const answers = readAlone.mock.results.map(({ value }) => value);
  expect(answers.filter((answer) => answer?.expiresAt === 0).length).toBeGreaterThan(0);
  expect(answers).toContain(undefined);
});

test("the checker notices if they ignore open transactions", async () => {
  switchOff(["Q3"]);
  expect(await violationIn(100)).toBeDefined();
});

test("a get follows the client's earlier writes of its key, and precedes its later ones", async () => {
  const kv = await opened();
  await kv.put("own", "0");
  for (let round = 1; round < 20; round++) {
    const [before, , after] = await Promise.all([kv.get("own"), kv.put("own", String(round)), kv.get("own")]);
    expect([before?.text(), after?.text()]).toEqual([String(round - 1), String(round)]);
  }
});

test("it has the fields and the errors of any get", async () => {
  const kv = await opened();
  const bytes = new Uint8Array([0, 255]);
  const { version } = await kv.put("brief", bytes, { ttlMs: 600_000 });
  const entry = await kv.prefix("bri").get("ef");
  expect(entry).toMatchObject({ key: "ef", version, bytes, stale: false, expiresAt: expect.any(Date) });
  expect(entry?.ttlMs).toBeGreaterThan(0);
  expect(entry?.ttlMs).toBeLessThanOrEqual(600_000);
  await kv.expire("brief", { ttlMs: 1 });
  for (const untilMs = performance.now() + 5; performance.now() < untilMs;); // no sweep can run
  expect(await kv.get("brief")).toBeNull();
  await expect(kv.get("brief", { signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "CANCELLED" });
});
