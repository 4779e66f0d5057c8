// N9 during a rolling upgrade: a leader of either release purges nodes of both, and no key returns.
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { variants } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

const KEYS = Array.from({ length: 5_000 }, (_, index) => `queue~${index}`);
/** The previous release comes to each slot about once a minute. */
const PURGED = { timeout: 240_000, interval: 200 };

afterEach(async () => {
  vi.unstubAllEnvs();
  await closeEverything();
});

test.skipIf(!hasReleases()).each(variants(["this version"], ["the previous release", "this version"], 2))(
  "a leader of %s purges a mixed cluster, in which a node has missed the deletes",
  async (leader) => {
    vi.stubEnv("NODE_OPTIONS", `--import=${new URL("short-grace.mjs", import.meta.url).href}`);
    const old = buildRelease(PREVIOUS_RELEASE);
    const cluster = await ClusterProcess.start({ build: leader === "this version" ? undefined : old });
    const restart = async (id: string, build: string | undefined): Promise<void> => {
      await cluster.kill(id, "SIGKILL");
      cluster.build = build;
      await cluster.startNode(id);
    };
    await restart("A", undefined);
    await restart("B", old);
    const kv = await connect(cluster.addresses, PATIENT);
    onTestFinished(() => kv.close());
    const copiesOf = async (key: string): Promise<unknown[]> =>
      (await cluster.call({ op: "where", key })).replicas.map(({ status, version }) =>
        status === "ok" ? version : status,
      );
    const last = KEYS.toSorted().at(-1) as string;

    await kv.putMany([...KEYS, "queue~5x"].map((key) => [key, "job"]));
    await expect.poll(async () => new Set(await copiesOf(last)).size).toBe(1);
    await cluster.kill("C", "SIGKILL");
    await kv.deleteMany(KEYS);
    await cluster.startNode("C");
    await expect.poll(() => copiesOf(last), PURGED).toEqual([undefined, undefined, undefined]);

    for (const id of cluster.nodeIds) await restart(id, undefined);
    await expect.poll(() => copiesOf(last), PURGED).toEqual([undefined, undefined, undefined]);
    await cluster.call({ op: "repair" });
    const left = [];
    for await (const key of kv.scan({ prefix: "queue~" })) left.push(key);
    expect(left).toEqual(["queue~5x"]);
  },
);
