// Stored data of 0.4.0 can have an `addnode` with an address that cannot be dialled.
import { afterEach, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import type * as Session from "../../../shared/client/connection/session.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { buildRelease, clientOf, hasReleases, importOf, RELEASES } from "../../support/processes/release.ts";

afterEach(() => closeEverything());

test.runIf(hasReleases())("a cluster that has stored a malformed address starts, and drops the operation", async () => {
  const build = buildRelease(RELEASES.fifth);
  const cluster = await ClusterProcess.start({ nodes: 0, build });
  await cluster.startNode("A");
  // Today's client refuses these servers.
  const { openSession } = await importOf<typeof Session>(build, "shared/client/connection/session.js");
  await using session = await openSession(cluster.address, PATIENT);
  await session.call({ op: "addnode", node: "A" as NodeId, address: cluster.addressOf("A") });
  await using old = await (await clientOf(build)).connect(cluster.address, PATIENT);
  await old.put("apple", "red");
  await session.call({ op: "addnode", node: "B" as NodeId, address: "me@localhost:1" }).catch(() => {});
  expect((await cluster.coordinator.ended).stderr).toContain("is not an address");
  await cluster.killAll();
  cluster.build = undefined;
  await cluster.startAll();
  const isOpen = ({ phase }: { phase: string }) => phase !== "failed";
  await expect.poll(async () => (await cluster.call({ op: "ops" })).operations.filter(isOpen)).toEqual([]);
  await using kv = await connect(cluster.address, PATIENT);
  expect((await kv.get("apple"))?.text()).toBe("red");
});
