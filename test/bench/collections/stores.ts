// The issues of a tracker, with one unique and two sorted indexes: as a collection of `open` with a
// schema of zod, and as a table of SQLite, which validates nothing.
import assert from "node:assert/strict";
import type { KvClient } from "../../../shared/client/client.ts";
import {
  type Definition,
  definitionKey,
  entriesOf,
  recordKey,
  rootOf,
  scopeOf,
  type StoredIndex,
} from "../../../shared/client/collections/format.ts";
import { retryTransient } from "../../../shared/client/requests/retry-transient.ts";
import type { StandardSchema } from "../../../shared/client/schema.ts";
import { ATOMIC_BATCH_KEYS } from "../../../shared/limits.ts";
import { load } from "../../clients/packages.ts";
import { type Answer, commitPairs } from "../everyday/stores.ts";
import { inBatches } from "../load/turn-batches.ts";
import { openClient, type Target } from "../systems/driver.ts";
import { type Database, databaseOf, type Pair } from "../systems/sqlite-driver.ts";

export type Issue = Readonly<
  Record<"id" | "project" | "slug" | "status" | "owner" | "title", string> & Record<"rank" | "createdAt", number>
>;

export const PAGE_RECORDS = 20;

export interface IssueStore {
  /** Without the index by owner, unless that was built before. */
  fill(issues: Iterable<Issue>): unknown;
  /** Adds the index by owner. */
  build(): unknown;
  get(id: string): Answer<Issue | null>;
  find(project: string, slug: string): Answer<Issue | null>;
  page(project: string, status: string, fromRank: number): Answer<Issue[]>;
  count(project: string, status: string): Answer<number>;
  update(id: string, rank: number): Answer<Issue | null>;
  insert(issue: Issue): unknown;
  /** The same changes, as fast as concurrent callers can make them without a collection. */
  commit(issue: Issue): unknown;
}

/** What we use of zod. */
interface Zod {
  object(shape: Record<keyof Issue, unknown>): StandardSchema<Issue>;
  string(): unknown;
  number(): unknown;
}

const NAME = "issues";
const SCOPE = scopeOf(rootOf(NAME));
const FILL_IN_FLIGHT = 8;
/** A node refuses writes while its checkpoint is too far behind. */
const FILL_RETRIES = { pauseMs: 500, attemptsMax: 240 };

export async function openIssueStore(target: Target): Promise<IssueStore> {
  return target.store === "sqlite" ? onSqlite(databaseOf(target)) : await onHoldfast(await openClient(target));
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

async function onHoldfast(kv: KvClient): Promise<IssueStore> {
  const first = {
    schema: issueSchema(),
    unique: { slug: ["project", "slug"] },
    indexes: { status: { by: ["project", "status"], sort: ["rank"] } },
  } as const;
  const issues = kv.collection(NAME, {
    ...first,
    indexes: { ...first.indexes, owner: { by: ["owner"], sort: ["createdAt"] } },
  });
  await kv.collection(NAME, first).prepare();
  let indexes = await storedIndexes(kv);
  return {
    fill: (all) => commitAll(kv, pairsOf(all, indexes)),
    build: async () => {
      await issues.prepare();
      indexes = await storedIndexes(kv);
    },
    get: (id) => issues.get(id),
    find: (project, slug) => issues.find("slug", { project, slug }),
    page: async (project, status, from) =>
      (await issues.list("status", { project, status }, { from, limit: PAGE_RECORDS })).items,
    count: (project, status) => issues.count("status", { project, status }),
    update: (id, rank) => issues.update(id, { rank }),
    insert: (issue) => issues.insert(issue),
    commit: (issue) => commitPairs(kv, [...pairsOf([issue], indexes)]),
  };
}

async function storedIndexes(kv: KvClient): Promise<readonly StoredIndex[]> {
  const entry = await kv.get(definitionKey(rootOf(NAME), 0));
  assert.ok(entry);
  return (JSON.parse(entry.text()) as Definition).indexes;
}

/** What inserts of these issues would store. */
function* pairsOf(issues: Iterable<Issue>, indexes: readonly StoredIndex[]): Generator<Pair> {
  for (const issue of issues) {
    const at = recordKey(SCOPE, issue.id);
    yield [at.key, JSON.stringify(issue)];
    for (const key of entriesOf(at, issue, indexes).keys()) yield [key, issue.id];
  }
}

/** Full commits take a third of the time of `putMany`. */
async function commitAll(kv: KvClient, pairs: Generator<Pair>): Promise<void> {
  const commit = (some: readonly Pair[]): Promise<unknown> => retryTransient(() => commitPairs(kv, some), FILL_RETRIES);
  const caller = async (): Promise<void> => {
    const batch: Pair[] = [];
    for (const pair of pairs) if (batch.push(pair) === ATOMIC_BATCH_KEYS) await commit(batch.splice(0));
    if (batch.length > 0) await commit(batch);
  };
  await Promise.all(Array.from({ length: FILL_IN_FLIGHT }, caller));
}

function onSqlite(database: Database): IssueStore {
  database.exec(`
    CREATE TABLE issues (id TEXT PRIMARY KEY, project TEXT, slug TEXT, status TEXT, owner TEXT, title TEXT,
      rank INTEGER, createdAt INTEGER) WITHOUT ROWID;
    CREATE UNIQUE INDEX slug ON issues (project, slug);
    CREATE INDEX status ON issues (project, status, rank)`);
  const group = "FROM issues WHERE project = ? AND status = ?";
  const get = database.prepare("SELECT * FROM issues WHERE id = ?");
  const find = database.prepare("SELECT * FROM issues WHERE project = ? AND slug = ?");
  const page = database.prepare(`SELECT * ${group} AND rank >= ? ORDER BY rank, id LIMIT ${PAGE_RECORDS}`);
  const count = database.prepare(`SELECT count(*) ${group}`).pluck();
  const update = database.prepare("UPDATE issues SET rank = ? WHERE id = ? RETURNING *");
  const add = database.prepare("INSERT INTO issues VALUES (?, ?, ?, ?, ?, ?, ?, ?)");
  const insert = ({ id, project, slug, status, owner, title, rank, createdAt }: Issue): unknown =>
    add.run(id, project, slug, status, owner, title, rank, createdAt);
  const insertAll = database.transaction((issues: Iterable<Issue>) => Array.from(issues, insert));
  return {
    fill: insertAll,
    build: () => database.exec("CREATE INDEX owner ON issues (owner, createdAt)"),
    get: (id) => get.get(id) as Issue,
    find: (project, slug) => find.get(project, slug) as Issue,
    page: (project, status, from) => page.all(project, status, from) as Issue[],
    count: (project, status) => count.get(project, status) as number,
    update: (id, rank) => update.all(rank, id)[0] as Issue,
    insert,
    commit: inBatches(async (issues: readonly Issue[]) => insertAll(issues)),
  };
}
