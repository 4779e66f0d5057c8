// Commits of the most keys beside servers of 0.7.0, whose leader takes fewer.
import { afterEach, describe, expect, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { CLIENT_INTERNALS, type ClientInternals } from "../../../shared/client/connection/client-internals.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { ATOMIC_BATCH_KEYS, ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import { commitPairs, expectCommitted } from "../../support/large-transactions.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, RELEASES } from "../../support/processes/release.ts";
import { slowLink } from "../../support/slow-link.ts";
import type { Pairs } from "../../support/value-paths.ts";

afterEach(() => closeEverything());

function pairsOf(prefix: string, length: number): Pairs {
  return Array.from({ length }, (_, at) => [`${prefix}${at}`, "1"]);
}

describe.skipIf(!hasReleases())("beside servers of 0.7.0", () => {
  test("such a commit is whole or absent, and a refused retry stays unknown", async () => {
    const old = buildRelease(RELEASES.eighth);
    const cluster = await ClusterProcess.start({ build: old, nodes: 1 });
    const restartAs = async (build: string | undefined): Promise<void> => {
      await cluster.killCoordinator();
      cluster.build = build;
      await cluster.startCoordinator();
    };
    await using kv = await connect(cluster.address, PATIENT);
    await commitPairs(kv, pairsOf("batch", ATOMIC_BATCH_KEYS));
    const refusal = { code: "UNSUPPORTED_PROTOCOL", outcome: "failed" };
    await expect(commitPairs(kv, pairsOf("refused", ATOMIC_BATCH_KEYS + 1))).rejects.toMatchObject(refusal);
    expect(await kv.get("refused0")).toBeNull();
    // Concurrent adds share commits that this leader takes.
    await Promise.all(pairsOf("own", 300).map(([key]) => kv.atomic().delete(key).add(kv.stream("log"), 1).commit()));

    await restartAs(undefined);
    using link = await slowLink(cluster.address, Infinity);
    await using writer = await connect(link.address, PATIENT);
    const pairs = pairsOf("most", ATOMIC_KEYS_MAX);
    const { session } = (CLIENT_INTERNALS.get(writer) as ClientInternals).finder;
    vi.spyOn((session as Session).latest, "isRecentFor").mockReturnValue(true); // it would wait for a ping
    link.bytesPerMs = 0;
    const lost = commitPairs(writer, pairs).catch((error: unknown) => error);
    await until("the commit", async () => (await kv.get("most0")) !== null);
    await restartAs(old);
    session?.abandon("the answer is lost");
    link.bytesPerMs = Infinity;
    expect(await lost).toMatchObject({ outcome: "unknown", details: { last: "UNSUPPORTED_PROTOCOL" } });
    await expectCommitted(kv, pairs);
  });
});
