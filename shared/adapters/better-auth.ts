// A database for Better Auth, on collections:
//
//   const auth = betterAuth({ database: holdfastAdapter(kv) });
//
// Better Auth expects what SQL gives it: any `where`, foreign keys, and transactions of any size.
// In better-auth/, schema.ts derives the indexes, plan.ts picks one for a query, and
// unit-of-work.ts has the writes. Better Auth's factory converts names and values, and makes joins.

import { type CustomAdapter, createAdapterFactory, type DBAdapterInstance } from "better-auth/adapters";
import { badRequest } from "../errors.ts";
import type { Fields } from "../json.ts";
import type { KvClient } from "../client/client.ts";
import { Database } from "./better-auth/database.ts";
import { checkVersion, saveResponse } from "./better-auth/runtime.ts";
import { modelsOf } from "./better-auth/schema.ts";
import type { Statements } from "./better-auth/unit-of-work.ts";
import type { Row } from "./better-auth/where.ts";
import { checkAdapter, detached } from "./common.ts";

const CONFIG = {
  adapterId: "holdfast",
  adapterName: "Holdfast",
  supportsArrays: true,
  supportsDates: false,
  supportsJSON: true,
  supportsNumericIds: false,
};

/**
 * Returns the `database` option of `betterAuth`. Each model is a collection, such as `auth.user`,
 * which is prepared at its first use. For other keys, pass `kv.prefix("shop:")`.
 *
 * Ids are text, so `generateId: "serial"` is refused. A delete is one commit up to about 80
 * sessions or 60 members. The first `defaultValue` of a new field is stored, and a later one only
 * applies to new records.
 *
 * After two conflicts, a transaction reserves its records, and the adapter's other writes of them
 * wait for up to 30 s. A reservation expires after 5 s without progress.
 *
 * Besides the differences in docs/better-auth.md#differences-from-sqlite, it has these:
 *
 * - `mode: "insensitive"` applies to all letters, and not only to ASCII. Such a lookup reads every
 *   record, except for a user's address.
 * - Text in a field for numbers is neither greater nor less than a number, and numeric text beyond
 *   2^53 stays text.
 * - A number in a field for text, or a boolean in one for numbers, keeps its type.
 * - A number other than 0 or 1 in a field for booleans is false, also for filters.
 * - A date as text in a filter is compared as a time.
 * - Of concurrent requests for a new organization with one slug, the losers usually get status 500,
 *   and not 400, because Better Auth checks the slug before it writes.
 * @throws KvError BAD_REQUEST
 */
export function holdfastAdapter(kv: KvClient): DBAdapterInstance {
  checkAdapter(kv, {});
  if (arguments.length > 1) throw badRequest('holdfastAdapter has no options: for a prefix, pass kv.prefix("shop:")');
  return (options) => {
    if (options.advanced?.database?.generateId === "serial")
      throw badRequest('Holdfast has no numeric ids: remove generateId: "serial", or use "uuid"');
    let database: Database;

    const adapterIn = (unit: Statements): object =>
      createAdapterFactory({
        config: CONFIG,
        adapter: ({ getFieldName }) => methodsOf(detached(unit), getFieldName),
      })(options);

    const transaction = async (work: (adapter: object) => Promise<unknown>): Promise<unknown> => {
      checkVersion(adapter);
      const restoreResponse = saveResponse();
      try {
        return await database.transaction((unit) => {
          restoreResponse();
          return work(adapterIn(unit));
        });
      } catch (error) {
        restoreResponse();
        throw error;
      }
    };

    const adapter = createAdapterFactory({
      config: { ...CONFIG, transaction },
      adapter({ schema, getFieldName }) {
        database = detached(new Database(kv, modelsOf(schema, options)));
        return methodsOf(database, getFieldName);
      },
    })(options);
    checkVersion(adapter);
    return adapter;
  };
}

function methodsOf(
  statements: Statements,
  storedName: (of: { model: string; field: string }) => string,
): CustomAdapter {
  return {
    create: ({ model, data }) => statements.insert(model, data),
    count: ({ model, where = [] }) => statements.count(model, where),
    findOne: async ({ model, where }) => (await statements.select(model, where, { limit: 1 }))[0] ?? null,

    async findMany({ model, modelKey = model, where = [], sortBy, offset, limit, select = [] }) {
      // The factory converts the names in `where`, but not these.
      const stored = (field: string): string => storedName({ model: modelKey, field });
      const order = sortBy && { field: stored(sortBy.field), reverse: sortBy.direction === "desc" };
      const page = { order, offset: wholeNumber("offset", offset ?? 0), limit: wholeNumber("limit", limit) };
      const rows = await statements.select(model, where, page);
      if (select.length === 0) return rows;
      return rows.map((row) => Object.fromEntries(select.map(stored).map((field) => [field, row[field]])));
    },

    // As in SQL, `update` and `delete` change every match. Better Auth relies on it for tokens.
    update: async ({ model, where, update }) => (await statements.change(model, { where, patch: () => update })).first,
    updateMany: async ({ model, where, update }) =>
      (await statements.change(model, { where, patch: () => update })).count,
    async delete({ model, where }) {
      if (where.length > 0) await statements.change(model, { where });
    },
    deleteMany: async ({ model, where = [] }) => (await statements.change(model, { where })).count,
    consumeOne: async ({ model, where }) => (await statements.change(model, { where, onlyOne: true })).first,

    async incrementOne({ model, where, increment, set }) {
      const patch = (row: Row): Fields => {
        const sums = Object.entries(increment).map(([field, by]) => [field, Number(row[field]) + by]);
        return { ...set, ...Object.fromEntries(sums) };
      };
      return (await statements.change(model, { where, patch, onlyOne: true })).first;
    },
  };
}

/** Better Auth passes on what a request has asked for. */
function wholeNumber(name: string, given: number | string): number {
  const value = Number(given);
  if (value >= 0 && Math.floor(value) === value) return value;
  throw badRequest(`${name} must be a whole number from 0 on, not ${value}`);
}
