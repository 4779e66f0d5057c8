// Scripted scenarios for background work on a slot that a new leader has not recovered yet (E6, T7).
import { JOURNAL_PREFIX } from "../../../shared/model/journal.ts";
import type { Passing } from "../world/network.ts";
import { A, B, C, expirySweep, FIRST, KEY, type Scripts, SECOND, writes } from "./script.ts";

const COMMIT = { op: "atomic", changes: [{ op: "put", key: KEY, value: "new" }] };

function listsJournals({ message }: Passing): boolean {
  return JSON.stringify(message["ops"] ?? []).includes(`"prefix":"${JOURNAL_PREFIX}"`);
}

export const RECOVERY_SCRIPTS: Scripts = {
  // A transaction replaces a value with a TTL, and its leader dies before it writes the key. The
  // next one finds the expired value before the journal.
  "E6-recovered": {
    run(cluster) {
      cluster.put("old", { ttlMs: 1_000 });
      cluster.drop(writes({ from: FIRST, key: KEY }));
      cluster.must(COMMIT);
      const release = cluster.hold(listsJournals);
      cluster.failOver();
      cluster.runUntilSent(expirySweep);
      cluster.world.runFor(20);
      release();
      cluster.world.runFor(1_000);
      return cluster.get();
    },
    withRule: "new",
    withoutRule: "NOT_FOUND",
  },
};
