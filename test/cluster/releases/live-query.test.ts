// A live query needs nothing that the previous release lacks (W16).
import { afterEach, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

afterEach(() => closeEverything());

test.skipIf(!hasReleases())("it follows servers of the previous release, also through a failover", async () => {
  const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), nodes: 1, coordinators: 2 });
  await using kv = await connect(cluster.addresses, PATIENT);
  const results = kv.watchQuery(async (tx) => {
    const key = (await tx.get("pointer"))?.text();
    return key && (await tx.get(key))?.text();
  });
  const expectAfterWrite = async (key: string): Promise<void> => {
    await kv.atomic().put("pointer", key).put(key, `of ${key}`).commit();
    expect((await results.next()).value).toBe(`of ${key}`);
  };
  expect(await results.next()).toEqual({ done: false, value: undefined });
  await expectAfterWrite("apple");
  await cluster.killCoordinator(await cluster.leader());
  await expectAfterWrite("pear");
});
