// What a node logs while it cannot join. Each attempt begins at the next seed.
import { pino } from "pino";
import { expect, onTestFinished, test } from "vitest";
import type { NodeId } from "../../shared/model/record.ts";
import { joinCluster } from "../../storage-node/join.ts";
import { FakeServer } from "../shared/client/fake-server.ts";
import { until } from "../support/polling.ts";

/** @returns the lines of its log, which grow until the test ends */
function startJoining(seeds: readonly FakeServer[]): string[] {
  const lines: string[] = [];
  const stopping = new AbortController();
  const joined = joinCluster({
    addresses: seeds.map(({ address }) => address),
    knownLeader: () => undefined,
    node: "A" as NodeId,
    incarnation: "its own",
    cluster: undefined,
    address: "a.test:5001",
    weight: undefined,
    credentials: {},
    log: pino({}, { write: (line) => void lines.push(line) }),
    signal: stopping.signal,
  });
  onTestFinished(async () => {
    stopping.abort();
    await joined;
    await Promise.all(seeds.map((seed) => seed.stop()));
  });
  return lines;
}

test("a node logs once why it cannot join although its seeds rotate, and again if the reason changes", async () => {
  const seeds = await Promise.all([FakeServer.start(), FakeServer.start()]);
  for (const seed of seeds) seed.hello = { ...seed.hello, role: "standby" };
  const lines = startJoining(seeds);
  // An attempt asks both seeds, and then the first one again.
  await until("a third attempt", () => seeds[0].connections + seeds[1].connections > 6);
  expect(lines).toEqual([expect.stringMatching(/cannot join yet.*it is a standby/)]);
  seeds[0].hello = { ...seeds[0].hello, role: "waiting" };
  await until("the new reason", () => lines.length > 1);
});

test("if two seeds claim to lead, the refusal of each is logged once", async () => {
  const codes = ["NO_QUORUM", "OVERLOADED"];
  const seeds = await Promise.all(codes.map((code) => FakeServer.start(({ refuse }) => refuse(code))));
  const lines = startJoining(seeds);
  await until("a fourth attempt", () => seeds[1]!.of("join").length > 1);
  expect(lines).toEqual(codes.map((code) => expect.stringContaining(`refused: ${code}`)));
});
