// Scans and counts that wait in the client for capacity at the leader.
import { expect, onTestFinished, test, vi } from "vitest";
import type { KvClient } from "../../../../../shared/client/client.ts";
import { SCANS_WAITING_MAX } from "../../../../../shared/limits.ts";
import { startCluster } from "../../../../support/test-cluster.ts";
import { LeaderScans } from "../../../../../coordinator/core/requests/scans.ts";

function times<Result>(length: number, call: () => Promise<Result>): Promise<Result[]> {
  return Promise.all(Array.from({ length }, call));
}

test.for([1, 16])("the leader answers four times the scans that it can queue, from %i clients", async (count) => {
  await using cluster = await startCluster({ nodes: 1 });
  const clients = await times(count, () => cluster.connect());
  await clients[0]?.put("feed~1", "");
  const read = async (kv: KvClient): Promise<number> => {
    const [page, counted] = await Promise.all([kv.scanPage({ prefix: "feed~" }), kv.count({ prefix: "feed~" })]);
    return page.keys.length + counted.count;
  };
  const asked = vi.spyOn(LeaderScans.prototype, "page");
  onTestFinished(() => asked.mockRestore());
  const found = await Promise.all(clients.map((kv) => times((2 * SCANS_WAITING_MAX) / count, () => read(kv))));
  expect(new Set(found.flat())).toEqual(new Set([2]));
  expect(asked.mock.calls.length / (4 * SCANS_WAITING_MAX), "requests for each scan").toBeLessThan(2.5);
});

test("a waiting scan ends with its signal or its timeout, and failed ones free their places", async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const kv = await cluster.connect();
  await cluster.stopLeader();
  const codeOf = (limits: object): Promise<unknown> =>
    kv.count({ prefix: "feed~", ...limits }).catch(({ code }) => code);
  await codeOf({ timeoutMs: 20 });
  const [first, second] = [new AbortController(), new AbortController()];
  const running = times(SCANS_WAITING_MAX, () => codeOf({ signal: first.signal }));
  const waiting = codeOf({ signal: second.signal });
  second.abort();
  expect(await waiting).toBe("CANCELLED");
  expect(await codeOf({ timeoutMs: 20 })).toBe("NO_LEADER");
  first.abort();
  await running;
  await cluster.startCoordinator();
  expect(await kv.count({ prefix: "feed~" })).toEqual({ count: 0 });
});
