// Scripted scenarios for listings that outlast the grace period of tombstones (W14).
//
// Time is scaled: tombstones last for seconds, and small, slow pages stand for a large store.
import { OneOffBackup } from "../../../coordinator/backup/one-off.ts";
import type { KvError } from "../../../shared/errors.ts";
import type { PurgeDelay } from "../../../shared/protocol/answers/status.ts";
import { constantId } from "../mutants/thresholds.ts";
import { finderOf, MemorySink } from "../workloads/memory-sink.ts";
import { appHello } from "../workloads/tokens.ts";
import { Process } from "../world/process.ts";
import { type Message, RpcConnection } from "../world/world.ts";
import { withClient } from "./client-library.ts";
import { fill } from "./full-disks.ts";
import { A, FIRST, type ScriptedCluster, type Scripts, step } from "./script.ts";

const GRACE_MS = 2_000;
const PREFIX = "shop/";
const SMALL_PAGES = { [constantId("shared/limits.ts", "PAGE_KEYS_UNDER_LOAD")]: 1 };
const SETUP = { members: 1, collectAfterMs: GRACE_MS, thresholds: SMALL_PAGES };

function withLimit(name: string): typeof SETUP {
  return { ...SETUP, thresholds: { ...SMALL_PAGES, [constantId("shared/limits.ts", name)]: GRACE_MS } };
}

/** A listing then takes ten grace periods. Keys are deleted all the time. */
function enlarge(cluster: ScriptedCluster): void {
  for (let index = 0; index < 50; index++) cluster.put("paid", { key: PREFIX + index });
  cluster.delay(400, step("list"));
  const deleteNext = (number: number): void => {
    cluster.send({ op: "delete", key: `login ${number}` });
    cluster.world.timers.after(500, () => deleteNext(number + 1));
  };
  deleteNext(0);
}

/** @returns the number of orders in the backup, or the code of its error */
function backUp(cluster: ScriptedCluster, meanwhile?: () => void): Promise<unknown> {
  enlarge(cluster);
  if (meanwhile) cluster.world.timers.after(3 * GRACE_MS, meanwhile);
  const sink = new MemorySink();
  const count = (): number => Object.keys(sink.marked).filter((key) => key.startsWith(PREFIX)).length;
  return withClient(
    cluster,
    (kv) => new OneOffBackup(sink).run(finderOf(kv), () => {}).then(count, ({ code }: KvError) => code),
    600_000,
  );
}

/** Starts a listing. @returns a function that sends a request on its connection */
function watch({ world }: ScriptedCluster, hello: Message = { op: "ping" }): (message: Message) => void {
  const process = new Process("watcher", world.timers);
  process.start();
  const connection = new RpcConnection(world.network, process, FIRST);
  const send = (message: Message): void => connection.ask(message, () => {});
  for (const message of [hello, { op: "watches" }, { op: "addwatch", watch: 1, prefix: PREFIX }]) send(message);
  world.runFor(500);
  return send;
}

/** What has become of a tombstone, after several grace periods. */
function tombstoneAfter(cluster: ScriptedCluster, meanwhile?: () => void): string {
  const key = cluster.keyBeside(`${PREFIX}0`);
  cluster.must({ op: "delete", key });
  meanwhile?.();
  cluster.world.runFor(6 * GRACE_MS);
  const delay = cluster.must({ op: "status" })["purgeDelay"] as PurgeDelay | undefined;
  return cluster.stored(A, key) ? `kept for ${delay?.by}` : "purged";
}

const KEPT = 'kept for a watch of "shop/"';

export const LISTING_SCRIPTS: Scripts = {
  W14: { ...SETUP, run: (cluster) => backUp(cluster), withRule: 50, withoutRule: "NO_LEADER" },

  "W14-limit": {
    ...withLimit("PURGE_DELAY_MS_MAX"),
    run: (cluster) => backUp(cluster),
    withRule: "OVERLOADED",
    withoutRule: 50,
  },

  "W14-full": {
    ...SETUP,
    run: (cluster) => backUp(cluster, () => fill(cluster, "deletes")),
    withRule: "DISK_FULL",
    withoutRule: 50,
  },

  "W14-application": {
    ...withLimit("APP_PURGE_DELAY_MS_MAX"),
    run(cluster) {
      const { token } = cluster.must({ op: "addapp", app: "shop" });
      enlarge(cluster);
      watch(cluster, appHello(token));
      return tombstoneAfter(cluster);
    },
    withRule: "purged",
    withoutRule: `${KEPT} by the application shop`,
  },

  "W14-stalled": {
    ...SETUP,
    run(cluster) {
      enlarge(cluster);
      watch(cluster)({ op: "pausewatch", watch: 1, paused: true });
      return tombstoneAfter(cluster);
    },
    withRule: "purged",
    withoutRule: KEPT,
  },

  // The slot is listed again and again, because the read of its key fails.
  "W14-stuck": {
    ...SETUP,
    collectAfterMs: 70_000, // longer than the last timeout of a read
    run(cluster) {
      cluster.put("paid", { key: `${PREFIX}0` });
      cluster.drop((passing) => passing.to === A && ("reads" in passing.message || step("read")(passing)));
      watch(cluster);
      return tombstoneAfter(cluster, () => cluster.world.runFor(150_000));
    },
    withRule: "purged",
    withoutRule: KEPT,
  },

  // The listing begins after the tombstone's sample, and before that is old.
  "W14-newer": {
    ...SETUP,
    run(cluster) {
      enlarge(cluster);
      return tombstoneAfter(cluster, () => {
        cluster.world.runFor(0.8 * GRACE_MS);
        watch(cluster);
      });
    },
    withRule: "purged",
    withoutRule: KEPT,
  },
};
