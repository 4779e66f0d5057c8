// Scripted scenarios for collections (I1 to I8), with the two releases of the shape `collections`.
import { createCollection } from "../../../shared/client/collections/collection.ts";
import type { Fields } from "../../../shared/json.ts";
import { constantId } from "../mutants/thresholds.ts";
import { sleep } from "../workloads/application.ts";
import { asResult } from "../workloads/collections/library-calls.ts";
import { type Instance, instanceOf, type Issues, NAME, schemaOf } from "../workloads/collections/releases.ts";
import { allowStalls, stall } from "../workloads/collections/stalls.ts";
import { withClient } from "./client-library.ts";
import type { Script, Scripts } from "./script.ts";

const ANN = { owner: "ann" };
const SMALL_PAGES = { [constantId("shared/client/collections/walk.ts", "PAGE_KEYS")]: 1 };

function issue(id: string, fields: Fields = {}): Fields {
  return { id, title: id, open: true, ...ANN, ...fields };
}

/** Begins with the old release's indexes and the record `a`. An error gives its code. */
function withIssues(use: (app: Instance) => Promise<unknown>): Script["run"] {
  return (cluster) =>
    withClient(cluster, async (kv) => {
      const app = instanceOf(allowStalls(kv));
      await app.old.prepare();
      await app.old.insert(issue("a", { codes: [1] }));
      return await use(app).catch((error: unknown) => asResult(error).code);
    });
}

/** Stores the indexes of a release, and ends before it has built anything. */
async function beginBuild(issues: Issues): Promise<void> {
  await Promise.allSettled([issues.prepare(stall("before scanPage", () => Promise.reject(new Error("killed"))))]);
}

/** The new release builds its indexes again before a `prune` deletes their old entries. */
const REBUILT_DURING_PRUNE: Script = {
  run: withIssues(async (app) => {
    await app.new.prepare();
    await app.old.prune(stall("before scanPage", () => app.new.prepare()));
    return await app.new.count("main", ANN);
  }),
  withRule: 1,
  withoutRule: 0,
};

export const COLLECTION_SCRIPTS: Scripts = {
  I1: {
    run: withIssues(async (app) => {
      const throughBuild = stall("after get issues::title", () => app.new.prepare());
      await app.old.insert(issue("b"), throughBuild);
      return await app.new.count("main", ANN);
    }),
    withRule: 2,
    withoutRule: 1,
  },

  "I1-unenforced": {
    run: withIssues(async (app) => (await app.new.insert(issue("b", { codes: [1] })))["codes"]),
    withRule: "NOT_READY",
    withoutRule: [1],
  },

  "I1-version": {
    run: withIssues(async (app) => {
      await instanceOf(app.kv, 1).new.prune();
      return await app.old.delete("a");
    }),
    withRule: "OUTDATED",
    withoutRule: { found: true },
  },

  "I2-turns": {
    run: withIssues(async ({ kv, old }) => {
      await kv.transaction((tx) => Promise.all(["b", "c"].map((id) => old.insert(issue(id, { title: "x" }), { tx }))));
      return await old.count("every", {});
    }),
    withRule: "CONDITION_FAILED",
    withoutRule: 3,
  },

  // The build has given `a` the entry, and has yet to read its duplicate when that is deleted.
  "I2-rival": {
    run: withIssues(async (app) => {
      await app.old.insert(issue("b", { codes: [1] }));
      await app.new.prepare(stall("before get issues::record:b", () => sleep(200).then(() => app.old.delete("b"))));
      return (await app.new.find("code", { codes: 1 }))?.["id"];
    }),
    withRule: "a",
    withoutRule: undefined,
  },

  I3: {
    run: withIssues(async ({ old }) => {
      await old.insert(issue("b"), { ttlMs: 100 });
      await sleep(200);
      return await old.count("every", {});
    }),
    withRule: 1,
    withoutRule: 2,
  },

  "I3-changed": {
    run: withIssues(async ({ old }) => {
      await old.insert(issue("b"), { ttlMs: 200 });
      await old.update("b", {}, { ttlMs: null });
      await sleep(300);
      return await old.count("every", {});
    }),
    withRule: 2,
    withoutRule: 1,
  },

  "I3-build": {
    run: withIssues(async (app) => {
      await app.old.update("a", {}, { ttlMs: 500 });
      await app.new.prepare();
      await sleep(600);
      return await app.new.count("main", ANN);
    }),
    withRule: 0,
    withoutRule: 1,
  },

  I4: {
    run: withIssues(async ({ old }) => {
      const throughUpdate = stall("after scanPage", () => old.update("a", { open: false }));
      return (await old.list("main", { open: true }, throughUpdate)).items.map(({ open }) => open);
    }),
    withRule: [],
    withoutRule: [false],
  },

  "I4-scanned": {
    run: withIssues(async ({ old }) => {
      for (const id of ["b", "c"]) await old.insert(issue(id));
      const throughMoves = stall("after scanPage", async () => {
        for (const id of ["a", "b"]) await old.update(id, { title: `z${id}` });
      });
      return (await old.list("main", { open: true }, { ...throughMoves, limit: 1 })).items.map(({ title }) => title);
    }),
    withRule: ["c"],
    withoutRule: ["za"],
  },

  "I4-owner": {
    run: withIssues(async ({ old }) => {
      const throughUpdate = stall("after get issues::title", () => old.update("a", { title: "other" }));
      return (await old.find("title", { title: "a", ...ANN }, throughUpdate))?.["title"];
    }),
    withRule: undefined,
    withoutRule: "other",
  },

  // The title passes from `a` to `b` in one commit, so some record has it at all times.
  "I4-find": {
    run: withIssues(async ({ kv, old }) => {
      const throughCommit = stall("after get issues::title", () =>
        kv.transaction((tx) => Promise.all([old.delete("a", { tx }), old.insert(issue("b", { title: "a" }), { tx })])),
      );
      return (await old.find("title", { title: "a", ...ANN }, throughCommit))?.["id"];
    }),
    withRule: "b",
    withoutRule: undefined,
  },

  I5: {
    run: withIssues(async (app) => {
      const throughPrune = stall("before scanPage", () => app.new.prune());
      return (await app.old.list("every", {}, throughPrune)).items;
    }),
    withRule: "NOT_READY",
    withoutRule: [],
  },

  "I5-ready": {
    run: withIssues(async (app) => {
      await beginBuild(app.new);
      return await app.new.count("main", ANN);
    }),
    withRule: "NOT_READY",
    withoutRule: 0,
  },

  I6: {
    run: withIssues(async (app) => {
      await app.new.prepare(stall("after get issues::record:a", () => app.old.delete("a")));
      return await app.new.count("main", ANN);
    }),
    withRule: 0,
    withoutRule: 1,
  },

  "I6-duplicate": {
    run: withIssues(async (app) => {
      await app.old.insert(issue("b", { codes: [1] }));
      await app.new.prepare();
      return "ready";
    }),
    withRule: "CONDITION_FAILED",
    withoutRule: "ready",
  },

  // During the build, its indexes are dropped, and stored again with other numbers.
  I7: {
    run: withIssues(async (app) => {
      await app.new.prepare(stall("before scanPage", () => app.old.prune().then(() => beginBuild(app.new))));
      return await app.new.count("main", ANN);
    }),
    withRule: 1,
    withoutRule: 0,
  },

  // Both releases have unfinished indexes, and the build of the new one has passed a record.
  "I7-position": {
    thresholds: SMALL_PAGES,
    run: withIssues(async (app) => {
      await app.old.insert(issue("b"));
      await app.new.prune();
      await beginBuild(app.old);
      const onProgress = ({ records }: { readonly records: number }): void => {
        if (records > 0) throw new Error("killed");
      };
      await Promise.allSettled([app.new.prepare({ onProgress })]);
      await app.old.prepare();
      return await app.old.count("every", {});
    }),
    withRule: 2,
    withoutRule: 1,
  },

  "I7-change": {
    run: withIssues(async (app) => {
      await app.new.prepare(stall("after getMany", () => app.new.prune()));
      return await app.old.count("every", {});
    }),
    withRule: "NOT_READY",
    withoutRule: 0,
  },

  I8: REBUILT_DURING_PRUNE,
  "I8-reuse": REBUILT_DURING_PRUNE,

  "I8-version": {
    run: withIssues(async (app) => {
      await instanceOf(app.kv, 1).new.prepare();
      await app.old.prune();
      return "pruned";
    }),
    withRule: "OUTDATED",
    withoutRule: "pruned",
  },

  "I8-successor": {
    run: withIssues(async ({ kv }) => {
      const stricter = createCollection(kv, NAME, { schema: schemaOf("old"), unique: { title: ["title"] } });
      await beginBuild(stricter);
      await stricter.prune();
      return (await stricter.insert(issue("b", { title: "a" })))["title"];
    }),
    withRule: "CONDITION_FAILED",
    withoutRule: "a",
  },
};
