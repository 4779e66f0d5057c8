// How a node paces its clients. test/cluster/memory/ has the real processes.
import { performance } from "node:perf_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { Backpressure } from "../../shared/net/backpressure.ts";
import type { NdjsonConnection } from "../../shared/net/connection.ts";
import { TimeSlice } from "../../shared/process/time-slice.ts";
import { ClientReads } from "../../storage-node/client-reads.ts";
import { rawClient, recorderOf, testServer } from "../shared/net/loopback.ts";
import { followFakeTime } from "../support/fake-time.ts";
import { until } from "../support/polling.ts";

interface Peer {
  readonly connection: NdjsonConnection;
  send(op: string, ...ids: string[]): void;
}

/** Three connections to a node on which each request takes longer than a slice. */
async function slowNode(): Promise<{ readonly handled: unknown[] } & Record<"a" | "b" | "c", Peer>> {
  const backpressure = new Backpressure({ bytesMax: 1, requestBytesMax: 1, inUse: () => 0, report: () => {} });
  const server = await testServer({ backpressure });
  onTestFinished(() => server.listener.close());
  followFakeTime();
  let nowMs = 0;
  const now = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  onTestFinished(() => now.mockRestore());
  const slice = new TimeSlice();
  const handled: unknown[] = [];
  const peer = async (): Promise<Peer> => {
    const count = server.recorders.length + 1;
    await rawClient(server);
    const { connection } = await recorderOf(server, count);
    const reads = new ClientReads(connection, slice, (lines) => {
      handled.push(...lines.map(({ id }) => id));
      nowMs += 100;
    });
    return { connection, send: (op, ...ids) => reads.take(ids.map((id) => ({ id, op }))) };
  };
  return { handled, a: await peer(), b: await peer(), c: await peer() };
}

test("clients take turns once their slice is used up, and a coordinator never waits", async () => {
  const { handled, a, b, c } = await slowNode();
  a.send("read", "a1", "a2", "a3");
  b.send("read", "b1", "b2");
  c.send("hello", "c1");
  c.send("heartbeat", "c2");
  expect(handled).toEqual(["a1", "c1", "c2"]);
  await until("all requests", () => handled.length === 7);
  expect(handled.slice(3)).toEqual(["a2", "b1", "a3", "b2"]);
  expect([a, b, c].map(({ connection }) => connection.isPaused)).toEqual([false, false, false]);
});

test("requests that wait count as memory, and are dropped with their connection", async () => {
  const { handled, a, b } = await slowNode();
  a.send("read", "a1", "a2".padEnd(10_000));
  b.send("read", "b1");
  expect(a.connection.isPaused).toBe(true);
  expect(a.connection.heldBytes).toBeGreaterThan(10_000);
  a.connection.destroy();
  await until("the other client's request", () => handled.includes("b1"));
  expect(handled).toEqual(["a1", "b1"]);
  expect(b.connection.heldBytes).toBe(0);
});
