// Scripted scenarios for the size of a catch-up's pages (W15).
import { OneOffBackup } from "../../../coordinator/backup/one-off.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { constantId } from "../mutants/thresholds.ts";
import { finderOf, MemorySink } from "../workloads/memory-sink.ts";
import { withClient } from "./client-library.ts";
import { A, expirySweep, opsIn, type Script, type ScriptedCluster, type Scripts, step } from "./script.ts";

/** One partition, so that a failed listing has no other slot to continue with. */
const PREFIX = "orders~";
const PUTS_AT_ONCE = 100;

/** @param bytesOf The size of each value, in the order of the keys. */
function fill(cluster: ScriptedCluster, keys: number, bytesOf: (index: number) => number, prefix = PREFIX): void {
  const put = (index: number) =>
    cluster.send({ op: "put", key: prefix + String(index).padStart(5, "0"), value: "x".repeat(bytesOf(index)) });
  for (let start = 0; start < keys; start += PUTS_AT_ONCE)
    for (const answer of Array.from({ length: PUTS_AT_ONCE }, (_, index) => put(start + index))) answer();
}

function narrow(cluster: ScriptedCluster, bytesPerMs: number): void {
  cluster.world.network.bytesPerMs = () => bytesPerMs;
  cluster.failOver(); // only new connections are narrow
}

/** @returns the number of orders in the backup, or the code of its error */
function backUp(cluster: ScriptedCluster, limitMs = 300_000): Promise<unknown> {
  const sink = new MemorySink();
  const count = (): number => Object.keys(sink.marked).filter((key) => key.includes(PREFIX)).length;
  const run = (kv: KvClient): Promise<unknown> => {
    const backup = new OneOffBackup(sink); // on the virtual clock
    cluster.world.timers.after(limitMs, () => backup.cancel(new KvError("TIMEOUT", "the backup has not ended")));
    return backup.run(finderOf(kv), () => {}).then(count, ({ code }: KvError) => code);
  };
  return withClient(cluster, run, 600_000);
}

/**
 * Each round lists one more order, and then fails. Until the last order, the slot before them fails
 * in every round, as it does while a page that has timed out still fills the link.
 */
const BEHIND_A_FAILING_SLOT: Script = {
  members: 1,
  thresholds: { [constantId("shared/limits.ts", "PAGE_KEYS_UNDER_LOAD")]: 1 },
  run(cluster) {
    const prefixes = Array.from({ length: 500 }, (_, shop) => `${shop}/${PREFIX}`);
    const prefix = prefixes.find((candidate) => cluster.slotOf(candidate) === 1)!;
    fill(cluster, 100, () => 1, prefix);
    let isListed = false;
    let pages = 0;
    cluster.drop((passing) => {
      isListed ||= passing.from === A && JSON.stringify(passing.message).includes(`${prefix}00099`);
      if (isListed || !step("list")(passing) || expirySweep(passing)) return false;
      const { slots, runs } = opsIn(passing.message).find(({ op }) => op === "list")!;
      const [first] = (slots ?? runs) as number[];
      return first === 0 || (first === 1 && ++pages % 2 === 0);
    });
    return backUp(cluster);
  },
  withRule: 100,
  withoutRule: "NO_QUORUM",
};

export const NARROW_LINK_SCRIPTS: Scripts = {
  W15: {
    members: 1,
    run(cluster) {
      fill(cluster, 1_000, () => 1_000);
      narrow(cluster, 80);
      return backUp(cluster);
    },
    withRule: 1_000,
    withoutRule: "NO_QUORUM",
  },

  // The request for a window of all slots outlasts the timeout, if it names them one by one. That is
  // as long as the runs of slots whose stamps differ.
  "W15-window": {
    thresholds: { [constantId("shared/protocol/slot-runs.ts", "SLOTS_MIN")]: Infinity },
    members: 1,
    slots: 4_096,
    run(cluster) {
      fill(cluster, 100, () => 1);
      narrow(cluster, 80);
      return backUp(cluster, 15_000);
    },
    withRule: 100,
    withoutRule: "TIMEOUT",
  },

  // The pages grow among the small values, and so fail again at each run of large ones.
  "W15-further": {
    members: 1,
    run(cluster) {
      fill(cluster, 3_000, (index) => (index % 500 < 250 ? 2_000 : 1));
      narrow(cluster, 40);
      return backUp(cluster);
    },
    withRule: 3_000,
    withoutRule: "NO_QUORUM",
  },

  "W15-behind": BEHIND_A_FAILING_SLOT,
  "W15-joined": BEHIND_A_FAILING_SLOT,

  // The link is wide, but far. Four lost listings cost 2.4 s, and twenty full pages 2 s.
  "W15-recovered": {
    members: 1,
    run(cluster) {
      fill(cluster, 5_000, () => 100);
      let listings = 0;
      cluster.drop((passing) => step("list")(passing) && !expirySweep(passing) && ++listings <= 4);
      cluster.delay(100, step("list"));
      return backUp(cluster, 10_000);
    },
    withRule: 5_000,
    withoutRule: "TIMEOUT",
  },
};
