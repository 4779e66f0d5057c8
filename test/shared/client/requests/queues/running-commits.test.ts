// The order of commits and scans in a client of an embedded store.
import { expect, test, vi } from "vitest";
import { open } from "../../../../../coordinator/embedded/embedded.ts";
import type { KvClient } from "../../../../../shared/client/client.ts";
import { OperationRunner } from "../../../../../shared/client/requests/operation.ts";
import { RunningCommits } from "../../../../../shared/client/requests/queues/running-commits.ts";
import type { AtomicRequest } from "../../../../../shared/protocol/atomic.ts";
import { PATIENT } from "../../../../support/patient.ts";
import { toArray } from "../../../../support/to-array.ts";

function changing(key: string): AtomicRequest {
  return { checks: [{ key: "checked~1", version: null }], changes: [{ op: "delete", key }] };
}

test("on open, a scan sees the client's commits that were not awaited", async () => {
  await using store = await open(":memory:", PATIENT);
  const readers: ((kv: KvClient) => Promise<number>)[] = [
    async (kv) => (await kv.scanPage({ prefix: "cart~" })).keys.length,
    async (kv) => (await toArray(kv.scan({ prefix: "cart~", from: "tea", to: "😀", reverse: true }))).length,
    async (kv) => (await toArray(kv.scan({ prefix: "car" }))).length,
    async (kv) => (await kv.count({ prefix: "cart~" })).count,
    (kv) => kv.deletePrefix("cart~"),
  ];
  await store.atomic().put("awake", "").commit();
  for (const [round, read] of readers.entries()) {
    const kv = store.prefix(`${round}:`);
    const commits = ["tea", "ｔea"].map((item) => kv.atomic().put(`cart~${item}`, "").increment("total").commit());
    expect(await read(kv)).toBe(2);
    await Promise.all(commits);
  }
});

test("on open, a scan does not wait for the commit of a transaction", async () => {
  await using kv = await open(":memory:", PATIENT);
  using runs = vi.spyOn(OperationRunner.prototype, "run");
  const commit = kv.transaction(async (tx) => tx.put("cart~tea", ""));
  while (runs.mock.calls.length === 0) await Promise.resolve();
  expect((await kv.scanPage({ prefix: "cart~" })).keys).toEqual([]);
  await commit;
  expect((await kv.scanPage({ prefix: "cart~" })).keys).toEqual(["cart~tea"]);
});

test.for([
  [{}, true],
  [{ prefix: "cart~t" }, true],
  [{ prefix: "cart~", from: "tea" }, true],
  [{ prefix: "cart~", to: "tea" }, false],
  [{ prefix: "cart~", from: "teb" }, false],
  [{ prefix: "cart~m" }, false],
  [{ prefix: "carts" }, false],
  [{ prefix: "checked~" }, false],
] as const)("a scan of %j waits for a commit of cart~tea: %s", ([range, waits]) => {
  const commits = new RunningCommits();
  commits.add(changing("cart~tea"));
  expect(commits.touch({ op: "scan", ...range })).toBe(waits);
});

test("a scan waits for all earlier commits, and for no later one", async () => {
  const commits = new RunningCommits();
  const [first, second] = [changing("cart~1"), changing("cart~2")];
  commits.add(first);
  commits.add(second);
  const scan = { op: "scan", prefix: "cart~" } as const;
  const waits = [0, Infinity].map((deadlineAtMs) => commits.ended(scan, { deadlineAtMs }));
  commits.add(changing("cart~3"));
  commits.delete(second);
  expect(await waits[0]).toBe("deadline");
  commits.delete(first);
  expect(await waits[1]).toBe("done");
});
