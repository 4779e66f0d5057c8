// SQLite's WebAssembly build, with the methods of better-sqlite3 that Better Auth's own adapter
// calls. That package is native, and the tests run no install scripts.
import sqliteModule, { type SqlValue } from "@sqlite.org/sqlite-wasm";
import { importAuth } from "../application.ts";

interface Migrations {
  getMigrations(options: object): Promise<{ runMigrations(): Promise<void> }>;
}

let loaded: ReturnType<typeof sqliteModule> | undefined;

/** @returns the `database` option of Better Auth */
export async function openSqlite(): Promise<Disposable> {
  const { oo1, config } = await (loaded ??= sqliteModule());
  Object.assign(config, { warn: () => {} }); // it would print each broken constraint
  const sqlite = new oo1.DB();
  sqlite.exec("PRAGMA foreign_keys = ON");
  const database = {
    aggregate: undefined, // Better Auth knows the driver by this name
    prepare(sql: string): object {
      const statement = sqlite.prepare(sql);
      const reader = statement.columnCount > 0;
      statement.finalize();
      const all = (values: SqlValue[]): object[] => sqlite.selectObjects(sql, values.length > 0 ? values : undefined);
      const run = (values: SqlValue[]): object => {
        all(values);
        return { changes: sqlite.changes() };
      };
      return { reader, all, run };
    },
    [Symbol.dispose]: () => sqlite.close(),
  };
  return database;
}

export async function migrate(options: object): Promise<void> {
  const migrations = await importAuth<Migrations>("better-auth/db/migration");
  await (await migrations.getMigrations({ ...options, logger: { disabled: true } })).runMigrations();
}
