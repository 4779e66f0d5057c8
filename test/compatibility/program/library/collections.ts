// Collections. Each answer makes its own, because a release may lack them. They have a store to
// themselves, so that their keys change no other answer.
import type { Collection, CollectionProblem, KvClient, StandardSchema } from "../../../../shared/client/client.ts";
import { all, ask, askOdd, askOddOptions, FAR_FUTURE, NON_ASCII, outcomeOf, PATIENCE_MS, TTL_MS } from "../answers.ts";
import { checkingFailures, stored, TIME_LIMITS } from "./client.ts";
import { type Library, track } from "./tracking.ts";

interface Issue {
  readonly id: string;
  readonly project: string;
  readonly slug: string;
  readonly rank?: number;
  readonly labels?: readonly string[];
}

const schema: StandardSchema<Issue> = {
  "~standard": {
    version: 1,
    validate: (value) =>
      typeof (value as Issue).slug === "string" ? { value: value as Issue } : { issues: [{ message: "no slug" }] },
  },
};
const unique = { slug: ["project", { field: "slug", ignoreCase: true }] } as const;
const indexes = {
  rank: { by: ["project"], sort: [{ field: "rank", default: 0 }] },
  label: { by: ["labels"] },
} as const;
export const WEB = { project: "web" };
const NEW = { ...WEB, id: "new", slug: NON_ASCII };

export type Issues = Collection<Issue, Issue, typeof indexes, typeof unique>;

export function issuesOf(kv: KvClient, changed: object = {}): Issues {
  return track(kv.collection("issues", { schema, unique, indexes, version: 1, ...changed }), "Collection");
}

/** Their ids and ranks count from 1. */
export async function withIssues(kv: KvClient, length: number): Promise<Issues> {
  const issues = issuesOf(kv);
  await issues.prepare();
  const ranks = Array.from({ length }, (_, index) => index + 1);
  await Promise.all(ranks.map((rank) => issues.insert({ ...WEB, id: String(rank), slug: `issue-${rank}`, rank })));
  return issues;
}

/** Each gets a collection with three records, and its client. */
type Calls = Readonly<Record<string, (issues: Issues, kv: KvClient, library: Library) => unknown>>;

const RECORDS: Calls = {
  get: async (issues) => [await issues.get("1", TIME_LIMITS), await issues.get("9")],
  getMany: (issues) => issues.getMany(["2", "9", "1"], TIME_LIMITS),
  find: (issues) => Promise.all(["ISSUE-1", "none"].map((slug) => issues.find("slug", { ...WEB, slug }, TIME_LIMITS))),
  insert: (issues) => issues.insert({ ...WEB, slug: "new" }, TIME_LIMITS),
  "insert of a taken id": (issues) => issues.insert({ ...NEW, id: "1" }),
  "insert of a taken value": (issues) => issues.insert({ ...NEW, slug: "Issue-1" }),
  "insert against the schema": (issues) => issues.insert({ id: "new" } as Issue),
  "insert of too many entries": (issues) =>
    issues.insert({ ...NEW, labels: Array.from({ length: 10_000 }, (_, index) => String(index)) }),
  insertMany: async (issues) => {
    const reports: unknown[] = [];
    return [
      await issues.insertMany([NEW], { onProgress: (progress) => reports.push(progress), ...TIME_LIMITS }),
      reports,
    ];
  },
  "insertMany of a taken id": (issues) => issues.insertMany(new Set([NEW, { ...NEW, id: "1" }])),
  upsert: async (issues) => {
    const upsert = (slug: string): Promise<Issue> =>
      issues.upsert("slug", { ...WEB, slug }, { insert: NEW, update: { rank: 9 } }, TIME_LIMITS);
    return [await upsert(NEW.slug), await upsert(NEW.slug), await outcomeOf(() => upsert("other"))];
  },
  put: async (issues) => [await issues.put({ ...NEW, id: "1" }, TIME_LIMITS), await issues.list("rank", WEB)],
  update: async (issues) => [
    await issues.update("1", { rank: undefined, labels: ["bug"] }, TIME_LIMITS),
    await issues.update("2", ({ rank = 0 }) => ({ rank: rank + 1 })),
    await issues.update("9", {}),
  ],
  "update with ignoreUndefined": async (issues) => [
    await issues.update("1", { rank: undefined }, { ignoreUndefined: true }),
    await issues.update("1", { rank: undefined }, { ignoreUndefined: false }),
  ],
  "update of a Map": (issues) => issues.update("1", new Map([["rank", 9]]) as object),
  "update that deletes a field": (issues) =>
    issues.update("1", (issue) => (Reflect.deleteProperty(issue, "rank"), issue)),
  delete: async (issues) => [await issues.delete("1", TIME_LIMITS), await issues.delete("1")],
  "writes with an expiry": async (issues, kv) => {
    const record = (): Promise<unknown> => stored(kv, "issues::record:new");
    return [
      await issues.insert(NEW, { ttlMs: TTL_MS }).then(record),
      await issues.update("new", { rank: 1 }).then(record),
      await issues.update("new", {}, { ttlMs: null }).then(record),
      await issues.delete("new"),
      await issues.insert(NEW, { expiresAt: FAR_FUTURE }).then(record),
      await issues.put(NEW).then(record),
    ];
  },
  "calls with tx": (issues, kv) =>
    kv.transaction(async (tx) => [
      await issues.insert(NEW, { tx }),
      await issues.get("new", { tx }),
      await issues.get("new"),
    ]),
  "calls with a tx of another prefix": (issues, kv) => kv.prefix("other:").transaction((tx) => issues.get("1", { tx })),
  tenants: async (issues) => {
    await issues.tenant(NON_ASCII).insert(NEW);
    return await all(issues.tenants(TIME_LIMITS));
  },
  tenant: async (issues) => {
    const acme = issues.tenant("acme");
    await acme.insert({ ...NEW, id: "1" });
    return [
      await all(acme.all(TIME_LIMITS)),
      await acme.clear(TIME_LIMITS),
      await acme.get("1"),
      await issues.get("1"),
    ];
  },
};

const RANGES: Calls = {
  list: async (issues) => {
    const { items, next: after } = await issues.list("rank", WEB, { limit: 2, ...TIME_LIMITS });
    const ofAnotherIndex = await outcomeOf(() => issues.list("label", { labels: null }, { after }));
    return [items, typeof after, await issues.list("rank", WEB, { after }), ofAnotherIndex];
  },
  "list of a range": (issues) => issues.list("rank", WEB, { from: 1, to: 3, reverse: true, limit: 500 }),
  "queries with tx": (issues, kv) =>
    kv.transaction(async (tx) => [
      await issues.list("rank", WEB, { tx }),
      await all(issues.iterate("rank", WEB, { tx })),
      await issues.count("rank", WEB, { tx }),
    ]),
  "list of anyOf": (issues, _kv, library) => issues.list("rank", { project: library["."].anyOf(["web", "app"]) }),
  "list with a filter and an offset": (issues) =>
    issues.list("rank", WEB, { filter: ({ rank }) => rank !== 2, offset: 1 }),
  "count with startsWith": (issues) => issues.count("label", { labels: null }, { startsWith: "2" }),
  "count without an index": (issues) => issues.count(TIME_LIMITS),
  "list with onInvalid": async (_issues, kv) => {
    const errors: unknown[] = [];
    await kv.putJson("issues::record:1", { ...WEB, id: "1", rank: 1 });
    const lenient = issuesOf(kv, { onInvalid: ({ code }: { code: string }) => errors.push(code) });
    return [await lenient.list("rank", WEB), errors];
  },
  iterate: (issues) => all(issues.iterate("label", { labels: null }, { from: "2", reverse: true, ...TIME_LIMITS })),
  watch: async (issues) => {
    const pages = issues.watch("rank", WEB, { limit: 1, ...TIME_LIMITS });
    return [await pages.next(), await issues.update("1", { rank: 0 }), await pages.next(), await pages.return()];
  },
  count: (issues) => issues.count("rank", WEB, { from: 2, to: 3, ...TIME_LIMITS }),
};

const UPKEEP: Calls = {
  prepare: async (_issues, kv) => {
    const later = issuesOf(kv, { indexes: { rank: { by: ["project"] } } });
    const early = await outcomeOf(() => later.count("rank", WEB));
    const reports: unknown[] = [];
    const result = await later.prepare({ onProgress: (progress) => reports.push(progress), ...TIME_LIMITS });
    return [early, result, reports.at(-1), await later.count("rank", WEB)];
  },
  "prepare, aborted": (issues) => issues.prepare({ signal: AbortSignal.abort() }),
  prune: async (issues, kv) => [
    await issuesOf(kv, { indexes: {}, version: 2 }).prune(TIME_LIMITS),
    await outcomeOf(() => issues.list("rank", WEB)),
    await outcomeOf(() => issues.insert(NEW)),
  ],
  rewrite: async (issues, kv) => {
    const validate = (value: object): object => ({ value: { labels: ["old"], ...value } });
    const later = issuesOf(kv, { schema: { "~standard": { version: 1, validate } } });
    return [await later.rewrite(TIME_LIMITS), await issues.count("label", { labels: "old" })];
  },
  "check and repair": async (issues, kv) => {
    await kv.putJson("issues::record:1", { ...WEB, id: "1", slug: "issue-2", rank: 1 });
    await kv.putJson("issues:acme:record:1", { id: "1" });
    const found = [await issues.check(TIME_LIMITS), await issues.repair(TIME_LIMITS), await issues.check()];
    const order = ({ kind, index }: CollectionProblem): string => `${kind} ${index}`;
    return found.map((problems) => problems.sort((one, other) => order(one).localeCompare(order(other))));
  },
};

export async function useCollections(library: Library): Promise<void> {
  const root = await library["./embedded"].open("collections", { timeoutMs: PATIENCE_MS });
  for (const [name, call] of Object.entries({ ...RECORDS, ...RANGES, ...UPKEEP }))
    await ask(`collection.${name}`, async (key) => {
      const kv = root.prefix(`${key}:`);
      return await call(await withIssues(kv, 3), kv, library);
    });
  await checkingFailures(root.prefix("odd:"), useOddValues, () => ["issues::record:1", "issues::record:new"]);
  await root.close();
}

async function useOddValues(kv: KvClient): Promise<void> {
  await ask("collection.insert before prepare", () => issuesOf(kv).insert(NEW));
  await ask("collection", async () => void (await withIssues(kv, 1)));
  await askOdd("collection of a name", (odd) => void kv.collection(odd, { schema }));
  for (const option of ["schema", "unique", "indexes", "version"])
    await askOdd(`collection with ${option}`, (odd) => void issuesOf(kv, { [option]: odd }));
  await askOdd("collection.tenant", (odd) => issuesOf(kv).tenant(odd).get("1"));
  await askOdd("collection.get of an id", (odd) => issuesOf(kv).get(odd));
  await askOdd("collection.list of a value", (project) => issuesOf(kv).list("rank", { project }));
  await askOddOptions("collection.list", "from to reverse limit after offset filter startsWith", (odd) =>
    issuesOf(kv).list("rank", WEB, odd),
  );
  await askOdd("collection.update of a patch", (odd) => issuesOf(kv).update("1", odd));
  await askOdd("collection.put of a field", (rank) => issuesOf(kv).put({ ...NEW, rank }));
  await askOddOptions("collection.put", "tx ttlMs expiresAt", (odd) => issuesOf(kv).put(NEW, odd));
  await askOddOptions("collection.prepare", "onProgress", (odd) => issuesOf(kv).prepare(odd));
}
