// A member asks to join at a seed whose name leads to another cluster.
import { pino } from "pino";
import { expect, onTestFinished, test } from "vitest";
import type { NodeId } from "../../shared/model/record.ts";
import { joinCluster } from "../../storage-node/join.ts";
import { FakeServer } from "../shared/client/fake-server.ts";
import { until } from "../support/polling.ts";

test("a member does not ask another cluster to add it, says why, and tries again", async () => {
  const stranger = await FakeServer.start();
  onTestFinished(() => stranger.stop());
  const lines: string[] = [];
  const stopping = new AbortController();
  const joined = joinCluster({
    addresses: [`127.0.0.1:${stranger.port}`],
    knownLeader: () => undefined,
    node: "A" as NodeId,
    incarnation: "its own",
    cluster: "another than the stranger's",
    address: "a.test:5001",
    weight: undefined,
    credentials: {},
    log: pino({}, { write: (line) => void lines.push(line) }),
    signal: stopping.signal,
  });
  await until("a line in the log", () => lines.length > 0);
  stopping.abort();
  await joined;
  expect(lines[0]).toMatch(/trying again: .*\(another node\): it belongs to another cluster/);
  expect(stranger.of("join")).toEqual([]);
});
