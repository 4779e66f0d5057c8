// Ranges in transactions beside the previous release, which knows nothing of them.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { connect, type KvClient, type Transaction } from "../../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import { libraryOf } from "../../bench/systems/library.ts";
import { runsBeside } from "../../shared/client/transactions/stores.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { slowLink } from "../../support/slow-link.ts";
import { toArray } from "../../support/to-array.ts";

const scan = (tx: Transaction): Promise<string[]> => toArray(tx.scan({ prefix: "room~" }));

afterEach(() => closeEverything());

async function expectRefusals(kv: KvClient): Promise<void> {
  const writes = [
    () => {},
    (tx: Transaction) => tx.put("room~ann", "1"),
    (tx: Transaction) => tx.add(kv.stream("log"), 1),
  ];
  for (const write of writes) {
    const booking = kv.transaction((tx) => scan(tx).then(() => write(tx)));
    await expect(booking).rejects.toMatchObject({ code: "UNSUPPORTED_PROTOCOL", outcome: "failed" });
  }
  expect(await toArray(kv.scan())).toEqual([]);
}

describe.skipIf(!hasReleases())("the previous release", () => {
  test("refuses a range as the leader. Under a new leader, its nodes serve one, and its writers conflict", async () => {
    const build = buildRelease(PREVIOUS_RELEASE);
    const cluster = await ClusterProcess.start({ build, nodes: 1 });
    await using kv = await connect(cluster.address, PATIENT);
    await expectRefusals(kv);

    cluster.build = undefined;
    await cluster.killCoordinator("first", "SIGTERM");
    await cluster.startCoordinator();
    await using old = await (await libraryOf(".", build)).connect(cluster.address, PATIENT);
    expect(await runsBeside(kv, scan, () => old.put("room~ann", "1"))).toBe(2);
    expect(await runsBeside(kv, scan, () => old.atomic().delete("room~ann").commit())).toBe(2);
    expect(await runsBeside(kv, scan, () => old.put("other~ann", "1"))).toBe(1);
  });

  test("refuses a range as the holder of a shared store", async () => {
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-ranges-"));
    onTestFinished(() => fs.rmSync(folder, { recursive: true }));
    const { open } = await libraryOf("./embedded", buildRelease(PREVIOUS_RELEASE));
    await using _holder = await open(folder, { ...PATIENT, shared: true });
    await using kv = await connect(folder, PATIENT);
    await expectRefusals(kv);
  });

  test("leaves the outcome unknown if it takes over from a commit, and the function does not run again", async () => {
    const build = buildRelease(PREVIOUS_RELEASE);
    const cluster = await ClusterProcess.start({ nodes: 1 });
    await using kv = await connect(cluster.address, PATIENT);
    using link = await slowLink(cluster.address, Infinity);
    await using writer = await connect(link.address, PATIENT);
    const session = CLIENT_INTERNALS.get(writer)!.finder.session!;
    vi.spyOn(session.latest, "isRecentFor").mockReturnValue(true); // it would wait for a ping
    const work = vi.fn(async (tx: Transaction) => {
      tx.put(`room~${(await scan(tx)).length}`, "1");
      link.bytesPerMs = 0;
    });
    const lost = writer.transaction(work).catch((error: unknown) => error);
    await until("the commit", async () => (await kv.get("room~0")) !== null);

    await cluster.killCoordinator();
    cluster.build = build;
    await cluster.startCoordinator();
    session.abandon("the answer is lost");
    link.bytesPerMs = Infinity;
    expect(await lost).toMatchObject({ outcome: "unknown", details: { last: "UNSUPPORTED_PROTOCOL" } });
    expect(work).toHaveBeenCalledOnce();
    expect(await toArray(kv.scan({ prefix: "room~" }))).toEqual(["room~0"]);
  });
});
