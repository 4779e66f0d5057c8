// Ranges in transactions during a rolling upgrade.
import { afterEach, expect, test } from "vitest";
import { connect, type KvClient, type Transaction } from "../../../shared/client/client.ts";
import { libraryOf } from "../../bench/systems/library.ts";
import { runsBeside } from "../../shared/client/transactions/stores.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { toArray } from "../../support/to-array.ts";

const scan = (tx: Transaction): Promise<string[]> => toArray(tx.scan({ prefix: "room~" }));

afterEach(() => closeEverything());

test.skipIf(!hasReleases())("the leader of each release validates the ranges of the other's client", async () => {
  const build = buildRelease(PREVIOUS_RELEASE);
  const cluster = await ClusterProcess.start({ build, nodes: 1 });
  await using kv = await connect(cluster.address, PATIENT);
  await using old = await (await libraryOf(".", build)).connect(cluster.address, PATIENT);
  await expectConflicts(kv, old);

  cluster.build = undefined;
  await cluster.killCoordinator("first", "SIGTERM");
  await cluster.startCoordinator();
  await expectConflicts(old, kv);
});

async function expectConflicts(reader: KvClient, writer: KvClient): Promise<void> {
  expect(await runsBeside(reader, scan, () => writer.put("room~ann", "1"))).toBe(2);
  expect(await runsBeside(reader, scan, () => writer.atomic().delete("room~ann").commit())).toBe(2);
  expect(await runsBeside(reader, scan, () => writer.put("other~ann", "1"))).toBe(1);
}
