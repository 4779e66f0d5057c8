// Scripted scenarios for watches (W).
import { Watchers } from "../workloads/watchers.ts";
import { A, B, C, FIRST, KEY, type ScriptedCluster, type Scripts, writes } from "./script.ts";

function watch({ world }: ScriptedCluster): Watchers {
  const watchers = new Watchers(world, [""]);
  watchers.start();
  return watchers;
}

function judge(watchers: Watchers, value: string): string {
  return (watchers.violation ?? watchers.wrongAbout(KEY, value)) === undefined ? "up to date" : "stale";
}

export const WATCH_SCRIPTS: Scripts = {
  // The watcher gets a cursor while a write is in flight. The write lands after its leader's death.
  W2: {
    run(cluster) {
      const { world } = cluster;
      const watchers = watch(cluster);
      world.runFor(100);
      const release = cluster.hold(writes({ key: KEY }));
      cluster.send({ op: "put", key: KEY, value: "new", timeoutMs: 20_000 });
      cluster.put("later", { key: "pear" });
      world.runFor(2_500);
      cluster.drop(({ to }) => to === FIRST);
      release();
      world.runUntil(() => [A, B, C].every((node) => cluster.stored(node) !== undefined));
      cluster.failOver();
      world.runFor(3_000);
      return judge(watchers, "new");
    },
    withRule: "up to date",
    withoutRule: "stale",
  },

  // A put overtakes the responses to a read of the catch-up.
  W3: {
    run(cluster) {
      cluster.put("old");
      const watchers = watch(cluster);
      cluster.runUntilSent(({ message }) => "reads" in message);
      cluster.delay(30, ({ to, message }) => to === FIRST && "found" in message);
      cluster.put("new");
      cluster.world.runFor(200);
      return judge(watchers, "new");
    },
    withRule: "up to date",
    withoutRule: "stale",
  },

  // The transaction is committed, and its key is not written yet.
  W6: {
    run(cluster) {
      const watchers = watch(cluster);
      cluster.world.runFor(100);
      cluster.drop(writes({ key: KEY }));
      cluster.must({ op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] });
      cluster.put("later", { key: "pear" });
      cluster.world.runUntil(() => watchers.wrongAbout("pear", "later") === undefined);
      return judge(watchers, "new");
    },
    withRule: "up to date",
    withoutRule: "stale",
  },
};
