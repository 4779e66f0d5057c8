// The order of a port's calls while the leader changes, on the virtual clock.
import { expect, test } from "vitest";
import { openChannels } from "../../../../coordinator/redis/pubsub/channels.ts";
import { CLIENT, withClient } from "../../../simulation/scripts/client-library.ts";
import { ScriptedCluster } from "../../../simulation/scripts/script.ts";
import { sleep } from "../../../simulation/workloads/application.ts";

test("calls that the old leader gives back stay ahead of those that were made meanwhile", async () => {
  const cluster = new ScriptedCluster(1, new Set(), {});
  cluster.startStandby();
  let sent = 0;
  // Calls are in flight in both directions when the link ends.
  cluster.delay(10, ({ from, to, message }) => {
    if (from === CLIENT && message["op"] === "publish") sent += (message["messages"] as unknown[]).length;
    return from === CLIENT || to === CLIENT;
  });
  await withClient(cluster, async (kv) => {
    const channels = openChannels(kv);
    await channels.publish("news", "connects");
    const calls: Promise<unknown>[] = [];
    const published: number[] = [];
    for (let number = 0; number < 100; number++) {
      if (number === 20) cluster.send({ op: "stepdown" });
      calls.push(channels.publish("news", `${number}`).then(() => published.push(number)));
      await sleep(1);
    }
    await Promise.all(calls);
    await channels.close();
    expect(sent, "some were sent again").toBeGreaterThan(1 + calls.length);
    expect(published).toEqual([...calls.keys()]);
  });
});
