// Applications meet the clients, nodes and standbys of the last release, which know none.
import { afterEach, beforeAll, expect, onTestFinished } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { newAppToken } from "../../../shared/net/auth.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { LONG, longTest } from "../../support/long.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { buildRelease, clientOf, hasReleases, RELEASES } from "../../support/processes/release.ts";

const ADD = { op: "addapp", app: "shop" } as const;

beforeAll(() => void (LONG && buildProgram()));
afterEach(() => closeEverything());

longTest(
  "no application is added until every process is upgraded, and no old one ignores a token",
  async ({ skip }) => {
    skip(!hasReleases());
    const old = buildRelease(RELEASES.fourth);
    const cluster = await ClusterProcess.start({ build: old, nodes: 1 });
    const restart = async (build: string | undefined, name: string): Promise<void> => {
      cluster.build = build;
      await cluster.killCoordinator(name, "SIGTERM");
      await cluster.startCoordinator(name);
    };
    await expect(connect(cluster.address, { token: newAppToken().token })).rejects.toThrow(
      "runs an older version, which does not know the tokens of applications: upgrade it",
    );

    await restart(undefined, "first");
    await cluster.call({ op: "put", key: "shop/apple", value: "3", timeoutMs: 30_000 }); // the node has answered
    await expect(cluster.call(ADD)).rejects.toThrow(
      "node A runs an older version, without applications; upgrade it first",
    );
    await cluster.kill("A", "SIGTERM");
    await cluster.startNode("A");
    await cluster.call({ op: "put", key: "shop/apple", value: "3", timeoutMs: 30_000 });
    cluster.build = old;
    await cluster.startCoordinator("second");
    await cluster.standbys(1);
    await expect(cluster.call(ADD)).rejects.toThrow(/the standby at \S+ runs an older version/);
    await cluster.killCoordinator("second", "SIGTERM");
    await expect.poll(() => cluster.call({ op: "status" })).toMatchObject({ standbys: [] });
    const { token } = await cluster.call(ADD);

    const { connect: connectOld } = await clientOf(old);
    await expect(connectOld(cluster.address, { token })).rejects.toThrow(
      "this client is too old for an application's token",
    );

    // An old node that joins later keeps the state for others, and the client reads through the
    // leader.
    await cluster.startNode("B");
    await cluster.addNode("B");
    const kv = await connect(cluster.address, { token, timeoutMs: 30_000 });
    onTestFinished(() => kv.close());
    for (const consistency of ["quorum", "one"] as const)
      expect((await kv.get("apple", { consistency }))?.text()).toBe("3");

    // An old coordinator never leads a cluster with applications. Without them, it does again.
    await cluster.startCoordinator("second").catch(() => {}); // it may end before it is ready
    const { stderr } = await cluster.coordinatorOf("second").ended;
    expect(stderr).toContain("cluster state has format 6: upgrade this program");
    await cluster.call({ op: "removeapp", app: "shop" });
    await restart(old, "first");
    expect(await cluster.call({ op: "get", key: "shop/apple", timeoutMs: 30_000 })).toMatchObject({ value: "3" });
  },
);
