// The servers of the previous release obey every condition of today's client.
import { afterAll, beforeAll, describe } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { testConditions } from "../../shared/client/conditions/paths.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

describe.skipIf(!hasReleases())("on the previous release", () => {
  let kv: KvClient;
  let prefixes = 0;
  beforeAll(async () => {
    const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), nodes: 1 });
    kv = await connect(cluster.address, PATIENT);
  });
  afterAll(async () => {
    await kv.close();
    await closeEverything();
  });
  testConditions(() => kv.prefix(`${prefixes++}:`));
});
