// What people build on `watch`, with real processes, while the leader is killed. A long run also
// kills a node.
import { afterAll, expect, test } from "vitest";
import { connect } from "../../shared/client/client.ts";
import { storageDriver } from "../../shared/adapters/unstorage.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { LONG } from "../support/long.ts";

afterAll(() => closeEverything());

test("a configuration object stays current, and a cache drops what others change, when the leader dies", async () => {
  const cluster = await ClusterProcess.start({ nodes: LONG ? 3 : 1, coordinators: 2 });
  const [kv, other] = [await connect(cluster.addresses, PATIENT), await connect(cluster.addresses, PATIENT)];
  const config = await kv.live({ prefix: "config:", parse: (entry) => entry.text() });
  const cached = new Set(["config:0", "config:1"]);
  const stop = await storageDriver(kv, { prefix: "config:" }).watch((_event, key) => cached.delete(`config:${key}`));
  const expected = new Map<string, string>();
  const change = async (round: number): Promise<void> => {
    for (let index = 0; index < 20; index++) {
      const key = `config:${index}`;
      if ((index + round) % 5 === 0) await other.delete(key);
      else await other.put(key, `${round}`);
      if ((index + round) % 5 === 0) expected.delete(key);
      else expected.set(key, `${round}`);
    }
  };
  await change(1);
  await cluster.killCoordinator(await cluster.leader());
  await change(2);
  if (LONG) await cluster.kill("B");
  await change(3);
  const isCurrent = (): true | undefined =>
    (config.size === expected.size && [...expected].every(([key, value]) => config.get(key) === value)) || undefined;
  await until("the copy to be current", () => Promise.resolve(isCurrent()), 30_000);
  expect(cached.size).toBe(0);
  stop();
  await kv.close();
  await other.close();
});
