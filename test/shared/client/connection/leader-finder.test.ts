// `LeaderFinder.searchOnce` against a real cluster. The simulator covers the continuous search.
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { LeaderFinder } from "../../../../shared/client/connection/leader-finder.ts";
import { openSession } from "../../../../shared/client/connection/session.ts";
import { KvError } from "../../../../shared/errors.ts";
import { PATIENT } from "../../../support/patient.ts";

const down = new KvError("NODE_UNREACHABLE", "it is down");
const unauthorized = new KvError("UNAUTHORIZED", "wrong token");

let cluster: TestCluster;
let [leader, node] = ["", ""];

beforeAll(async () => {
  cluster = await startCluster();
  [leader = ""] = cluster.addresses;
  await using session = await openSession(leader, PATIENT);
  node = (await session.call({ op: "nodes" })).nodes[0]?.address ?? "";
});
afterAll(() => cluster.close());

async function search(seeds: readonly string[], failing: Record<string, KvError>) {
  const opened: string[] = [];
  const found = await LeaderFinder.searchOnce(seeds, async (address) => {
    opened.push(address);
    if (failing[address]) throw failing[address];
    return await openSession(address, PATIENT);
  });
  await found.session?.close();
  return { ...found, opened };
}

test("it tries the seeds in order, follows a node's hint, and stops at the leader", async () => {
  const { session, opened } = await search(["down", node, "unused"], { down, unused: down });
  expect([session?.address, opened]).toEqual([leader, ["down", node, leader]]);
});

test("without a leader, it gives the reason of each address after one round", async () => {
  const reasons = [`${node}: it is a storage node`, `${leader}: it is down`];
  const message = `no leader found. ${reasons.toSorted().join("; ")}`;
  expect(await search([node], { [leader]: down })).toMatchObject({
    error: { code: "NO_LEADER", message },
    reachable: node,
    opened: [node, leader],
  });
  expect(await search(["down"], { down })).toMatchObject({ error: { code: "NODE_UNREACHABLE" }, failures: [down] });
});

test("a permanent error takes precedence over transient ones", async () => {
  expect(await search(["down", node], { down, [leader]: unauthorized })).toMatchObject({ error: unauthorized });
});
