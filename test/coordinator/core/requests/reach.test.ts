// `reach`: a coordinator tries new connections to its peers, while the open ones work.
import { expect, test } from "vitest";
import { A, B, C, FIRST, ScriptedCluster, SECOND } from "../../../simulation/scripts/script.ts";

function withStandby(etcd = false): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), { etcd });
  cluster.startStandby();
  cluster.world.runFor(2_000);
  return cluster;
}

/** Without the advice. */
function obstaclesAt({ world }: ScriptedCluster, address: string): string[] {
  const obstacles = world.ask({ op: "reach" }, 60_000, address)["obstacles"] as string[];
  return obstacles.map((text) => text.replace(/: .*/, ""));
}

test.each([false, true])("a healthy cluster has no obstacle (etcd: %s)", (etcd) => {
  const cluster = withStandby(etcd);
  expect([FIRST, SECOND].flatMap((address) => obstaclesAt(cluster, address))).toEqual([]);
});

test("a standby needs every voter, not only a majority", () => {
  const cluster = withStandby();
  cluster.world.network.block(SECOND, C);
  expect(obstaclesAt(cluster, SECOND)).toEqual([`cannot reach node C at ${C} (no answer)`]);
  expect(obstaclesAt(cluster, FIRST)).toEqual([]);
});

test.each([
  ["node B", B, A, FIRST],
  ["node B", B, SECOND, SECOND],
  ["the standby", SECOND, FIRST, FIRST],
  ["the leader", FIRST, A, SECOND],
])("the name of %s at %s must not lead to %s, as seen from %s", (who, address, to, asked) => {
  const cluster = withStandby();
  obstaclesAt(cluster, asked); // opens the test's own connection
  const correct = cluster.world.network.misroute(address, to);
  expect(obstaclesAt(cluster, asked)).toEqual([`cannot reach ${who} at ${address} (another node)`]);
  correct();
  expect(obstaclesAt(cluster, asked)).toEqual([]);
});

test("a standby names all nodes with the same reason in one obstacle", () => {
  const cluster = withStandby();
  for (const address of [B, C]) cluster.world.network.block(SECOND, address);
  expect(obstaclesAt(cluster, SECOND)).toEqual([`cannot reach node B at ${B}, node C at ${C} (no answer)`]);
});

test("concurrent requests share their connections", () => {
  const cluster = withStandby();
  let hellos = 0;
  cluster.world.network.onSend = ({ message }) => void (hellos += Number(message["op"] === "hello"));
  cluster.delay(100, ({ message }) => message["op"] === "hello");
  const answers = Array.from({ length: 50 }, () => cluster.send({ op: "reach" }));
  for (const answer of answers) expect(answer()).toMatchObject({ obstacles: [] });
  expect(hellos).toBe(4);
});

test("an idle cluster sends at most a tenth more than the 43.7 messages a second of 0.10.0", () => {
  const { world } = withStandby();
  world.runFor(60_000);
  const before = world.network.messages;
  world.runFor(600_000);
  expect((world.network.messages - before) / 600).toBeLessThan(1.1 * 43.7);
});
