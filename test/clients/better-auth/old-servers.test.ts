// Servers of 0.8.0 validate no lists, so a delete sweeps for late children after its commit.
import { afterAll, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { untracked } from "../../../shared/client/warnings/forgotten-tx.ts";
import { useWarnings, warned } from "../../shared/client/collections/warned.ts";
import { PATIENT } from "../../support/patient.ts";
import { ClusterProcess, closeClusters } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application, credentials, fill, whereOf } from "./application.ts";
import { beforeCommits } from "./store.ts";

useWarnings();
afterAll(() => closeClusters());

test.skipIf(!HAS_PACKAGES || !hasReleases())("a delete sweeps until the leader is upgraded", async () => {
  const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), nodes: 1 });
  await using kv = await connect(cluster.address, PATIENT);
  await using otherKv = await connect(cluster.address, PATIENT);
  const [app, other] = [await Application.start(kv), await Application.start(otherKv)];

  const orphansOf = async (name: string, { sweepFails }: { sweepFails: boolean }): Promise<number> => {
    const { id } = await app.signUp(name);
    using _ = beforeCommits(async (commit) => {
      if (commit <= 2) await untracked(() => other.signIn(name));
      else if (sweepFails && (await other.count("user", { id })) === 0) throw new Error("interrupted");
    }, kv);
    await app.adapter.delete({ model: "user", where: whereOf({ id }) });
    return await app.count("session", { userId: id });
  };
  expect([await orphansOf("ann", { sweepFails: false }), warned()]).toEqual([0, []]);
  expect([await orphansOf("bob", { sweepFails: true }), warned()]).toEqual([1, ["AUTH_ORPHANS"]]);
  await fill(app, "user", 50, (at) => credentials(`u${at}`));
  expect(await app.adapter.deleteMany({ model: "user", where: [] })).toBe(50);

  cluster.build = undefined; // ours
  await cluster.killCoordinator("first", "SIGTERM");
  await cluster.startCoordinator();
  expect([await orphansOf("cy", { sweepFails: true }), warned()]).toEqual([0, []]);
});
