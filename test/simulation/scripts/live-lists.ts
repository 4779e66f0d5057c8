// Scripted scenarios for live lists (I13).
import type { KvClient } from "../../../shared/client/client.ts";
import { createCollection } from "../../../shared/client/collections/collection.ts";
import { sleep } from "../workloads/application.ts";
import { type Issues, schemaOf } from "../workloads/collections/releases.ts";
import { Viewer } from "../workloads/collections/viewer.ts";
import { libraryClient } from "../workloads/library-client.ts";
import { Process } from "../world/process.ts";
import { replace } from "../world/virtual-time.ts";
import { CLIENT, withClient } from "./client-library.ts";
import { C, type Script, type ScriptedCluster, type Scripts } from "./script.ts";

const ANN = { owner: "ann" };
const SETTLE_MS = 15_000;

interface Scene {
  readonly cluster: ScriptedCluster;
  /** The writer's. */
  readonly kv: KvClient;
  readonly issues: Issues;
}

type Step = (scene: Scene) => Promise<unknown>;

function issuesOf(kv: KvClient, name = "issues"): Issues {
  return createCollection(kv, name, { schema: schemaOf("old"), indexes: { owner: { by: ["owner"] } } });
}

async function verdictOn(viewer: Viewer, fresh: () => Promise<unknown>): Promise<string> {
  await sleep(SETTLE_MS);
  return viewer.error?.code ?? (viewer.page === JSON.stringify(await fresh()) ? "current" : "stale");
}

/** One client watches the records `a` and `b`, of which its filter hides the second. Another writes. */
function watching(when: "during the first read" | "later", step: Step): Script {
  const run: Script["run"] = (cluster) =>
    withClient(cluster, async (reader) => {
      await using kv = libraryClient(cluster.world, new Process("writer", cluster.world.timers), 10_000);
      const issues = issuesOf(kv);
      await issues.prepare();
      await issues.insertMany(["a", "b"].map((id) => ({ id, ...ANN, open: id === "a" })));
      await sleep(2_000);
      const act = (): Promise<unknown> => step({ cluster, kv, issues });
      if (when !== "later") afterFirstRecords(reader, () => act().then(() => sleep(500)));
      const asked: Parameters<Issues["list"]> = ["owner", ANN, { filter: ({ open }) => open === true }];
      await using viewer = new Viewer(issuesOf(reader).watch(...asked));
      if (when === "later") await sleep(2_000).then(act);
      return await verdictOn(viewer, () => issues.list(...asked));
    });
  return { run, withRule: "current", withoutRule: "stale" };
}

function afterFirstRecords(kv: KvClient, meanwhile: () => Promise<unknown>): void {
  const getMany = kv.getMany.bind(kv);
  const stalled: typeof getMany = (...args) => {
    replace(kv, { getMany });
    return getMany(...args).finally(meanwhile);
  };
  replace(kv, { getMany: stalled });
}

const insert: Step = ({ issues }) => issues.insert({ id: "c", ...ANN, open: true });
const deleteKey: Step = ({ kv }) => kv.delete("issues::record:a");

export const LIVE_LIST_SCRIPTS: Scripts = {
  I13: watching("during the first read", insert),
  "I13-clean": watching("during the first read", insert),
  "I13-log": watching("during the first read", deleteKey),
  "I13-page": watching("later", deleteKey),
  "I13-value": watching("later", ({ issues }) => issues.update("b", { open: true })),

  "I13-outage": watching("later", async (scene) => {
    const end = scene.cluster.drop(({ to, from }) => to === CLIENT || from === CLIENT);
    await insert(scene);
    await sleep(20_000);
    end();
  }),

  // The change arrives, and the reads for it time out.
  "I13-retry": watching("later", async (scene) => {
    const end = scene.cluster.drop(({ from, message }) => from === CLIENT && message["op"] === "scan");
    await insert(scene);
    await sleep(12_000);
    end();
  }),

  // While the loop is busy, another call learns of a prune. Then the list's own read times out.
  "I13-dropped": {
    run: (cluster) =>
      withClient(cluster, async (kv) => {
        const issues = issuesOf(kv);
        await issues.prepare();
        await using viewer = new Viewer(issues.watch("owner", ANN), 5_000);
        await sleep(1_000);
        await createCollection(kv, "issues", { schema: schemaOf("old") }).prune();
        await Promise.allSettled([issues.list("owner", ANN)]);
        const end = cluster.drop(
          ({ from, message }) => from === CLIENT && JSON.stringify(message).includes(":definition~"),
        );
        await sleep(20_000);
        end();
        await sleep(SETTLE_MS);
        return viewer.error?.code;
      }),
    withRule: "NOT_READY",
    withoutRule: "TIMEOUT",
  },

  // Each request is in time, but the filter's whole search is not.
  "I13-search": watching("later", async ({ cluster, issues }) => {
    await issues.insertMany(Array.from({ length: 150 }, (_, number) => ({ id: `b${number}`, ...ANN })));
    await sleep(2_000);
    cluster.delay(4_000, ({ from, message }) => from === CLIENT && message["op"] === "scan");
    await issues.insert({ id: "c", ...ANN, open: true });
    await sleep(25_000);
  }),

  // As in a restore, the definition comes last.
  "I13-definition": watching("later", async (scene) => {
    const key = "issues:definition~00";
    const definition = (await scene.kv.get(key))!.text();
    await scene.kv.delete(key);
    await insert(scene);
    await sleep(2_000);
    await scene.kv.put(key, definition);
  }),

  // The only copies of a record and its entry are given up, so no change names them.
  "I13-reset": {
    copies: 1,
    slots: 64,
    run(cluster) {
      const { slots } = cluster.world.leader!.core!.state!;
      const isOnC = (key: string): boolean => slots[cluster.slotOf(key)]!.members[0] === "C";
      const name = Array.from({ length: 1_000 }, (_, number) => `issues${number}`).find(
        (one) => isOnC(`${one}::record:a`) && isOnC(`${one}::owner.1:=ann#~`) && !isOnC(`${one}:definition~`),
      );
      return withClient(cluster, async (kv) => {
        const issues = issuesOf(kv, name);
        await issues.prepare();
        await issues.insert({ id: "a", ...ANN });
        await using viewer = new Viewer(issues.watch("owner", ANN));
        await sleep(3_000);
        // The listing of the definition would wake the list, but a reset can hit one watch alone.
        cluster.drop(
          ({ to, message }) => to === CLIENT && JSON.stringify(message["changes"] ?? []).includes(":definition~"),
        );
        cluster.world.crashNode(C);
        await sleep(4_000);
        cluster.send({ op: "removenode", node: "C", force: true });
        return await verdictOn(viewer, () => issues.list("owner", ANN));
      });
    },
    withRule: "current",
    withoutRule: "stale",
  },
};
