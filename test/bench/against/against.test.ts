// Tests what makes a comparison of two builds fair. Nothing here is timed.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { measureJobs } from "../load/jobs-load.ts";
import { type RunFigures, together } from "../load/load-process.ts";
import { measureStream } from "../load/streams-load.ts";
import { workload } from "../load/workload.ts";
import { countsTableOf } from "../report/counts-text.ts";
import { rowOf } from "../report/figures.ts";
import { awaitingCompiler } from "../rounds.ts";
import { Counters } from "../systems/counters.ts";
import { openClient, openDriver, type Target } from "../systems/driver.ts";
import { type HoldfastStore, startHoldfast } from "../systems/holdfast-store.ts";
import { urlOf } from "../systems/library.ts";
import { measureTrial, notBuilt } from "./against.ts";
import { type Side, trialsFor } from "./trials.ts";

const PUTS = workload("puts", "put", 1);
const counters = new Counters();
const marked = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-marked-"));
let store: HoldfastStore;

beforeAll(async () => {
  store = await counters.including(() => startHoldfast(1));
  // A build whose entry points only say that they were called.
  const entries = Object.entries({ ".": "connect", "./embedded": "open", "./bullmq": "bullmqBackend" });
  for (const [, name] of entries)
    fs.writeFileSync(path.join(marked, `${name}.mjs`), `export function ${name}() { throw Error("marked ${name}"); }`);
  writeExports(Object.fromEntries(entries.map(([entry, name]) => [entry, `${name}.mjs`])));
});

afterAll(async () => {
  await store.stop();
  counters[Symbol.dispose]();
  fs.rmSync(marked, { recursive: true });
});

function writeExports(files: Readonly<Record<string, string>>): void {
  const exports = Object.entries(files).map(([entry, file]) => [entry, { import: { default: file } }] as const);
  fs.writeFileSync(path.join(marked, "package.json"), JSON.stringify({ exports: Object.fromEntries(exports) }));
}

function run(operations: number, messages: number, syncs: number): RunFigures {
  const latencies = { p50Ms: 1, p99Ms: 1, p999Ms: 1, maxMs: 1 };
  return { operations, seconds: 1, ...latencies, errors: {}, cpu: { load: 1 }, counts: { messages, syncs } };
}

test("puts, streams, jobs and `open` use the library of their target's build", async () => {
  const add = { work: "add", atOnce: 1, jobs: 1, name: "orders", messages: 1 } as const;
  const other: Target = { ...store.target, build: marked };
  await expect(openDriver(other, PUTS)).rejects.toThrow("marked connect");
  await expect(openDriver({ ...other, store: "embedded" }, PUTS)).rejects.toThrow("marked open");
  await expect(measureStream({ ...add, target: other }, () => {})).rejects.toThrow("marked connect");
  await expect(measureJobs({ ...add, target: other }, () => {})).rejects.toThrow("marked connect");
  // With a working client, jobs get as far as the adapter.
  fs.writeFileSync(path.join(marked, "client.mjs"), `export const connect = async () => ({});`);
  writeExports({ ".": "client.mjs", "./bullmq": "bullmqBackend.mjs" });
  await expect(measureJobs({ ...add, target: other }, () => {})).rejects.toThrow("marked bullmqBackend");
  expect(() => urlOf("./embedded", marked)).toThrow("does not export ./embedded");
  for (const measure of [measureStream, measureJobs])
    expect(await measure({ ...add, target: store.target }, () => {})).toMatchObject({ operations: 1 });
});

test("the REST driver writes and reads keys, and fails on a status other than 2xx", async () => {
  const driver = await openDriver({ store: "rest", address: store.http ?? "" }, PUTS);
  const kv = await openClient(store.target);
  const value = "é".repeat(100_000); // the answer has several chunks
  await expect(driver.caller(0).get("apple")).rejects.toThrow("HTTP 404");
  await driver.caller(0).put("apple", value);
  await driver.caller(0).get("apple");
  await expect(driver.caller(0).get("pear")).rejects.toThrow("HTTP 404");
  expect((await kv.get("apple"))?.text()).toBe(value);
  await Promise.all([driver.close(), kv.close()]);
  await expect(driver.caller(0).get("apple")).rejects.toThrow("connection closed");
});

test("the REST driver can open a connection for each request", async () => {
  const driver = await openDriver({ store: "rest", address: store.http ?? "" }, { ...PUTS, reconnects: true });
  // One keep-alive connection would lose the first of two concurrent requests.
  await Promise.all(["fig", "date"].map((key) => driver.caller(0).put(key, "1")));
  await driver.caller(0).get("fig");
  await expect(driver.caller(0).get("pear")).rejects.toThrow("HTTP 404");
});

test("a lone put is counted with its sync, and the three messages of the leader and the node", async () => {
  const puts = 200;
  const kv = await openClient(store.target);
  const before = await counters.read();
  for (let count = 0; count < puts; count++) await kv.put("plum", "3");
  const after = await counters.read();
  await kv.close();
  // Heartbeats add messages for as long as the puts take.
  expect(after.messages - before.messages).toBeGreaterThanOrEqual(3 * puts);
  expect(Math.floor((after.syncs - before.syncs) / puts)).toBe(1);
});

test("a row is prepared and warmed up on both builds, which then alternate", async () => {
  const sides = ["a", "b"].map((name) => ({ store: { name } }) as Side);
  const steps: string[] = [];
  const runs = {};
  const trial = {
    name: "put",
    prepare: async (side: Side) => steps.push(`prepare ${side.store.name}`),
    turn: async (side: Side, ms: number) => {
      const step = `${side.store.name} ${ms}`;
      steps.push(step);
      return [["put", run(ms, 0, 0)]] as const;
    },
  };
  await measureTrial(trial, sides, { rounds: 2, measureMs: 2_000, note: () => {} }, runs);
  // A turn is repeated on a busy machine, and the two turns of b follow each other.
  const distinct = steps.filter((step, index) => step !== steps[index - 1]);
  expect(distinct).toEqual(["prepare a", "prepare b", "a 3000", "b 3000", "a 2000", "b 2000", "a 2000"]);
  const measured = [run(2_000, 0, 0), run(2_000, 0, 0)];
  expect(runs).toEqual({ put: { a: measured, b: measured } });
});

test("a warm-up continues until the compiler is quiet, for at most 25 s or 20 turns", async () => {
  const turnsFor = async (busyTurns: number, measureMs = 3_000): Promise<number> => {
    let turns = 0;
    const turn = async () => [["put", { ...run(1, 0, 0), compiledBytes: ++turns <= busyTurns ? 1e6 : 0 }]] as const;
    const plan = awaitingCompiler({ rounds: 0, measureMs, note: () => {} });
    await measureTrial({ name: "put", turn }, [{ store: { name: "a" } } as Side], plan, {});
    return turns - 1;
  };
  expect([await turnsFor(0), await turnsFor(7), await turnsFor(Infinity)]).toEqual([1, 9, 25]);
  expect(await turnsFor(Infinity, 500)).toBe(10);
});

test("--quick selects puts, gets and jobs, and the default adds REST, streams and `open`", () => {
  const names = (only: string, quick = false): string[] => trialsFor({ only, quick }).map(({ name }) => name);
  const kinds = (quick: boolean): unknown[] => [...new Set(names("", quick).map((name) => /\w+/.exec(name)?.[0]))];
  expect(kinds(true)).toEqual(["put", "get", "jobs"]);
  expect(kinds(false)).toEqual(["put", "get", "REST", "stream", "jobs", "embedded"]);
  expect(names("get 64 KB")).toEqual(["get 64 KB, 64 in flight"]);
  expect(names("greedy")).toEqual([]);
  expect(notBuilt(import.meta.dirname)).toContain("runtime is missing there. Run `npm run build` in that folder.");
});

test("the table has the ratios of the rate, the messages and the syncs", () => {
  const rows = [
    rowOf("put", { holdfast: [run(90, 8, 3), run(90, 10, 3)], other: [run(100, 8, 2), run(100, 8, 2)] }),
    rowOf("get", { holdfast: [run(100, 4, 0.000_2)], other: [run(100, 4, 0.000_1)] }),
  ];
  const [, , put, get] = countsTableOf(rows).map((line) => line.split(/ +/));
  expect(put).toEqual(["put", "0.90", "9.000", "1.13", "3.000", "1.50"]);
  expect(get).toEqual(["get", "1.00", "4.000", "1.00", "0", "-"]);
});

test("concurrent load processes all see the same messages, which count once", () => {
  expect(together([run(100, 12, 3), run(300, 4, 1)])).toEqual(run(400, 3, 0.75));
});
