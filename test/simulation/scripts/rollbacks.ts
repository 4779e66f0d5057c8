// Scripted scenarios for what is in flight when data goes back to an older copy (M9).
import { B, KEY, resultOf, type Scripts, writes } from "./script.ts";
import { FORCE_A, leaveOutB, loseA } from "./stale-copies.ts";

function transfer(from: string, to: string) {
  const changes = [
    { op: "increment", key: from, by: "-10" },
    { op: "increment", key: to, by: "10" },
  ];
  return { op: "atomic", changes };
}

export const ROLLBACK_SCRIPTS: Scripts = {
  // A is lost between the commit of the second transfer and the writes of its keys.
  M9: {
    members: 2,
    run(cluster) {
      const accounts = ["ann", "bob", "cem"];
      for (const key of accounts) cluster.put("100", { key });
      leaveOutB(cluster);
      cluster.must(transfer("ann", "bob"));
      cluster.world.runFor(3_000);
      cluster.must(transfer("bob", "cem"));
      loseA(cluster);
      cluster.must(FORCE_A);
      cluster.world.runFor(15_000);
      return accounts.reduce((total, key) => total + Number(cluster.get(key)), 0);
    },
    withRule: 300,
    withoutRule: 310,
  },

  // B has a confirmed transaction only in its journals.
  "M9-journal": {
    members: 2,
    run(cluster) {
      cluster.put("old");
      const end = cluster.drop(writes({ to: [B], key: KEY }));
      cluster.must({ op: "atomic", changes: [KEY, "pear"].map((key) => ({ op: "put", key, value: "new" })) });
      leaveOutB(cluster);
      end();
      loseA(cluster);
      cluster.must(FORCE_A);
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "old",
  },

  "M9-result": {
    members: 2,
    run(cluster) {
      leaveOutB(cluster);
      loseA(cluster);
      return resultOf(cluster.ask(FORCE_A));
    },
    withRule: "ok",
    withoutRule: "LOST",
  },
};
