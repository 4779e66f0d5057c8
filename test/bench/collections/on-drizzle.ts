// The issues as a table of SQLite, through Drizzle's prepared statements. Nothing is validated.
import { statSync } from "node:fs";
import { load } from "../../clients/packages.ts";
import { inBatches } from "../load/turn-batches.ts";
import type { Target } from "../systems/driver.ts";
import { type Database, databaseOf } from "../systems/sqlite-driver.ts";
import { FOLLOWED, type Issue, issueOf, type IssueStore, PAGE_RECORDS } from "./issues.ts";

// What we use of Drizzle.
type Clause = "select" | "from" | "where" | "orderBy" | "limit" | "insert" | "values" | "update" | "set" | "returning";

interface Builder extends Record<Clause, (argument?: unknown) => Builder> {
  prepare<Row = Issue>(): { get(values: object): Row; all(values?: object): Row[]; run(values: object): unknown };
}

interface Orm extends Record<"and" | "count" | "desc" | "eq" | "gte" | "inArray", (...operands: unknown[]) => unknown> {
  readonly sql: ((...template: unknown[]) => unknown) & Record<"placeholder" | "raw", (text: string) => unknown>;
}

interface Core extends Record<"text" | "integer", () => unknown> {
  readonly sqliteTable: (name: string, columns: object) => Record<keyof Issue, unknown>;
}

/** Also for a connection without the exclusive lock. */
const CACHES = "PRAGMA mmap_size = 2000000000; PRAGMA cache_size = -64000";

export function onDrizzle(target: Target): IssueStore {
  const database = databaseOf(target);
  database.exec(CACHES);
  return (name) => {
    database.exec(`
      CREATE TABLE IF NOT EXISTS ${name} (id TEXT PRIMARY KEY, project TEXT, slug TEXT, status TEXT, owner TEXT,
        title TEXT, rank INTEGER, createdAt INTEGER);
      CREATE UNIQUE INDEX IF NOT EXISTS ${name}_slug ON ${name} (project, slug);
      CREATE INDEX IF NOT EXISTS ${name}_status ON ${name} (project, status, rank)`);
    const statements = statementsOf(database, name);
    const insert = (issue: Issue): unknown => statements.insert.run(issue);
    const bump = (id: string): Issue => statements.bump.all({ id })[0] as Issue;
    const insertAll = database.transaction((issues: Iterable<Issue>) => Array.from(issues, insert));
    const bumpAll = database.transaction((ids: readonly string[]) => ids.map(bump));
    return {
      build: () => database.exec(`CREATE INDEX ${name}_owner ON ${name} (owner, createdAt)`),
      load: insertAll,
      get: (id) => statements.get.get({ id }),
      find: (project, slug) => statements.find.get({ project, slug }),
      page: ({ project, status }, rank) => statements.page.all({ project, status, rank }),
      feed: (owners) => statements.feed.all(owners),
      count: (group) => statements.count.get(group).records,
      all: () => statements.all.all().length,
      update: (id, rank) => statements.update.all({ id, rank })[0] as Issue,
      bump,
      bumpBatched: inBatches(async (ids: readonly string[]) => bumpAll(ids)),
      insert,
      commit: inBatches(async (issues: readonly Issue[]) => insertAll(issues)),
      bytes: () => {
        database.exec("PRAGMA wal_checkpoint");
        return statSync(target.address).size;
      },
    };
  };
}

function statementsOf(database: Database, name: string) {
  const { and, count, desc, eq, gte, inArray, sql } = load<Orm>("drizzle-orm");
  const { sqliteTable, text, integer } = load<Core>("drizzle-orm/sqlite-core");
  const db = load<{ drizzle(database: Database): Builder }>("drizzle-orm/better-sqlite3").drizzle(database);
  const fields = Object.entries(issueOf(0));
  const columns = fields.map(([field, value]) => [field, typeof value === "string" ? text() : integer()] as const);
  const table = sqliteTable(name, Object.fromEntries(columns));
  const given = Object.fromEntries(fields.map(([field]) => [field, sql.placeholder(field)]));
  const is = (...names: (keyof Issue)[]): unknown => and(...names.map((field) => eq(table[field], given[field])));
  const select = (condition?: unknown): Builder => db.select().from(table).where(condition);
  const setRank = (rank: unknown): Builder => db.update(table).set({ rank }).where(is("id")).returning();
  const owners = Array.from({ length: FOLLOWED }, (_, at) => sql.placeholder(String(at)));
  const fromRank = and(is("project", "status"), gte(table.rank, given["rank"]));
  // Drizzle would bind a number as a parameter. SQLite's planner prefers a constant.
  const limit = sql.raw(String(PAGE_RECORDS));
  return {
    get: select(is("id")).prepare(),
    find: select(is("project", "slug")).prepare(),
    page: select(fromRank).orderBy(table.rank).limit(limit).prepare(),
    feed: select(inArray(table.owner, owners)).orderBy(desc(table.createdAt)).limit(limit).prepare(),
    count: db.select({ records: count() }).from(table).where(is("project", "status")).prepare<{ records: number }>(),
    all: select().prepare(),
    update: setRank(given["rank"]).prepare(),
    bump: setRank(sql`${table.rank} + 1`).prepare(),
    insert: db.insert(table).values(given).prepare(),
  };
}
