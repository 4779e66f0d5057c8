// Old releases store an `addnode` with an address that they cannot dial, and then crash in a loop.
import { afterEach, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { buildRelease, hasReleases, RELEASES } from "../../support/processes/release.ts";

const PATIENT = { timeoutMs: 30_000 };

afterEach(() => closeEverything());

test.runIf(hasReleases())("a cluster that has stored a malformed address starts, and drops the operation", async () => {
  const cluster = await ClusterProcess.start({ nodes: 1, build: buildRelease(RELEASES.fifth) });
  await using kv = await connect(cluster.address, PATIENT);
  await kv.put("apple", "red");
  await using session = await openSession(cluster.address, PATIENT);
  await session.call({ op: "addnode", node: "B" as NodeId, address: "me@localhost:1" }).catch(() => {});
  expect((await cluster.coordinator.ended).stderr).toContain("is not an address");
  await cluster.killAll();
  cluster.build = undefined;
  await cluster.startAll();
  const isOpen = ({ phase }: { phase: string }) => phase !== "failed";
  await expect.poll(async () => (await cluster.call({ op: "ops" })).operations.filter(isOpen)).toEqual([]);
  expect((await kv.get("apple"))?.text()).toBe("red");
});
