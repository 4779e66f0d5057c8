// The issues as a collection with a schema of zod.
import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import path from "node:path";
import type { KvClient } from "../../../shared/client/client.ts";
import {
  type Definition,
  definitionKey,
  entriesOf,
  recordKey,
  rootOf,
  scopeOf,
  type StoredIndex,
} from "../../../shared/client/collections/model/format.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { load } from "../../clients/packages.ts";
import { commitPairs } from "../everyday/stores.ts";
import { openClient, type Target } from "../systems/driver.ts";
import { libraryOf } from "../systems/library.ts";
import type { Pair } from "../systems/sqlite-driver.ts";
import { type Issue, type IssueStore, lengthOf, PAGE_RECORDS } from "./issues.ts";

/** What we use of zod. */
interface Zod {
  object(shape: Record<keyof Issue, unknown>): StandardSchema<Issue>;
  string(): unknown;
  number(): unknown;
}

const NEWEST = { reverse: true, limit: PAGE_RECORDS };
/** A node refuses writes while its checkpoint is too far behind. */
const LOAD_LIMITS = { timeoutMs: 60_000 };

export async function onHoldfast(target: Target): Promise<IssueStore> {
  const kv = await openClient(target);
  const { anyOf } = await libraryOf(".", target.build);
  const first = {
    schema: issueSchema(),
    unique: { slug: ["project", "slug"] },
    indexes: { status: { by: ["project", "status"], sort: ["rank"] } },
  } as const;
  const indexes = { ...first.indexes, owner: { by: ["owner"], sort: ["createdAt"] } } as const;
  return async (name) => {
    await kv.collection(name, first).prepare();
    const issues = kv.collection(name, { ...first, indexes });
    let stored: readonly StoredIndex[] | undefined;
    return {
      build: () => issues.prepare(),
      load: (all) => issues.insertMany(all, LOAD_LIMITS),
      get: (id) => issues.get(id),
      find: (project, slug) => issues.find("slug", { project, slug }),
      page: async (group, from) => (await issues.list("status", group, { from, limit: PAGE_RECORDS })).items,
      feed: async (owners) => (await issues.list("owner", { owner: anyOf(owners) }, NEWEST)).items,
      feedByHand: async (owners) => {
        const pages = await Promise.all(owners.map((owner) => issues.list("owner", { owner }, NEWEST)));
        const merged = pages.flatMap(({ items }) => items).sort((a, b) => b.createdAt - a.createdAt);
        return merged.slice(0, PAGE_RECORDS);
      },
      count: (group) => issues.count("status", group),
      all: () => lengthOf(issues.all()),
      update: (id, rank) => issues.update(id, { rank }),
      bump: (id) => issues.update(id, ({ rank }) => ({ rank: rank + 1 })),
      insert: (issue) => issues.insert(issue),
      commit: async (issue) => await commitPairs(kv, pairsOf(name, issue, (stored ??= await storedIndexes(kv, name)))),
      bytes: () => tableBytes(target.address),
    };
  };
}

function issueSchema(): StandardSchema<Issue> {
  const z = load<Zod>("zod");
  const [text, number] = [z.string(), z.number()];
  return z.object({
    id: text,
    project: text,
    slug: text,
    status: text,
    owner: text,
    title: text,
    rank: number,
    createdAt: number,
  });
}

async function storedIndexes(kv: KvClient, name: string): Promise<readonly StoredIndex[]> {
  const entry = await kv.get(definitionKey(rootOf(name), 0));
  assert.ok(entry);
  return (JSON.parse(entry.text()) as Definition).indexes;
}

/** Only `open` moves its whole log into the table when it is idle. */
function tableBytes(folder: string): number {
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".mdb"));
  return files.reduce((sum, name) => sum + 512 * statSync(path.join(folder, name)).blocks, 0);
}

/** What an insert would store. */
function pairsOf(name: string, issue: Issue, indexes: readonly StoredIndex[]): Pair[] {
  const at = recordKey(scopeOf(rootOf(name)), issue.id);
  const entries = Array.from(entriesOf(at, issue, indexes).keys(), (key): Pair => [key, issue.id]);
  return [[at.key, JSON.stringify(issue)], ...entries];
}
