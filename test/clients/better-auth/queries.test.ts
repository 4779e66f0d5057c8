// The oracle for the planner: random statements give what SQLite gives, in a transaction or not.
import assert from "node:assert/strict";
import type { SqlValue } from "@sqlite.org/sqlite-wasm";
import type { CleanedWhere } from "better-auth/adapters";
import fc from "fast-check";
import { describe, expect, onTestFinished, test } from "vitest";
import { kv } from "../../shared/client/collections/users.ts";
import { LONG } from "../../support/long.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { type Adapter, Application, times, whereOf } from "./application.ts";
import { useAuthStore } from "./store.ts";

useAuthStore();

const TEXTS = ["a", "A", " a", "ab", "1", "", "日本~", "😀", "\uffee", `${"x".repeat(120)}1`, `${"x".repeat(120)}2`];
const VALUES = {
  id: TEXTS.map((_, at) => `id${at}`),
  email: TEXTS,
  name: TEXTS,
  city: TEXTS.slice(0, 4),
  rank: [-1, 0, 2, 10],
  createdAt: [0, 1, 2, 3].map((ms) => new Date(ms).toISOString()),
};
type Field = keyof typeof VALUES;

const FIELDS = Object.keys(VALUES) as Field[];
const USER = {
  fields: { city: { type: "string", index: true }, rank: { type: "number" } },
  indexes: [{ fields: ["city", "rank"] }],
};
const SIGNS: Record<string, string> = {
  eq: "=",
  ne: "<>",
  lt: "<",
  lte: "<=",
  gt: ">",
  gte: ">=",
  in: "IN",
  not_in: "NOT IN",
};
const GLOBS: Record<string, string> = { contains: "*?*", starts_with: "?*", ends_with: "*?" };

const valueOf = (field: Field) => fc.constantFrom<SqlValue>(...VALUES[field]);
const CLAUSE = fc.constantFrom(...FIELDS).chain((field) => {
  const isText = field !== "rank" && field !== "createdAt";
  const clause = (operators: string[], value: fc.Arbitrary<unknown>, canFold = isText) =>
    fc.record({
      field: fc.constant(field),
      operator: fc.constantFrom(...operators),
      value,
      connector: fc.constantFrom("AND", "AND", "OR"),
      mode: fc.constantFrom("sensitive", "sensitive", canFold ? "insensitive" : "sensitive"),
    });
  return fc.oneof(
    clause(["eq", "eq", "ne"], fc.option(valueOf(field))),
    clause(["in", "in", "not_in"], fc.array(valueOf(field), { maxLength: 5 })),
    clause(["lt", "lte", "gt", "gte"], valueOf(field), false),
    clause(isText ? Object.keys(GLOBS) : ["eq"], valueOf(field)),
  );
});
const PATCH = fc.record({
  name: valueOf("name"),
  city: fc.option(valueOf("city")),
  rank: fc.option(valueOf("rank")),
  createdAt: valueOf("createdAt"),
});
const STATEMENT = fc.record({
  where: fc.array(CLAUSE, { maxLength: 3 }),
  sortBy: fc.record({ field: fc.constantFrom("createdAt", ...FIELDS), direction: fc.constantFrom("asc", "desc") }),
  offset: fc.nat(2),
  limit: fc.nat(12),
  update: fc.option(PATCH, { freq: 2 }),
});

function literal(value: unknown): string {
  return typeof value === "string" ? `'${value}'` : JSON.stringify(value);
}

function conditionOf({ field, operator, value, mode }: CleanedWhere): string {
  if (value === null) return `${field} IS ${operator === "ne" ? "NOT" : ""} NULL`;
  const fold = (sql: string): string => (mode === "insensitive" ? `lower(${sql})` : sql);
  const glob = GLOBS[operator]?.replace("?", value as string);
  const operands = [glob ?? value].flat().map((one) => fold(literal(one)));
  return `${fold(field)} ${SIGNS[operator] ?? "GLOB"} (${operands.join()})`;
}

function sqlOf(where: readonly CleanedWhere[]): string {
  const joined = (by: string): string =>
    where
      .filter(({ connector }) => connector === by)
      .map(conditionOf)
      .join(` ${by} `) || "1";
  return `WHERE (${joined("AND")}) AND (${joined("OR")})`;
}

describe.skipIf(!HAS_PACKAGES)("queries", () => {
  test("select, count and change the records that SQLite does", async () => {
    const sqlite = new (await (await import("@sqlite.org/sqlite-wasm")).default()).oo1.DB();
    onTestFinished(() => sqlite.close());
    sqlite.exec(`CREATE TABLE user (${FIELDS.join()})`);
    const app = await Application.start(kv, { plugins: [{ id: "more", schema: { user: USER } }] });
    const model = "user";
    const rows = fc.array(PATCH, { minLength: 6, maxLength: TEXTS.length });
    const statements = fc.array(STATEMENT, { maxLength: 40, size: "max" });
    const property = fc.asyncProperty(rows, statements, fc.boolean(), async (patches, program, inTransaction) => {
      await app.adapter.deleteMany({ model, where: [] });
      sqlite.exec("DELETE FROM user");
      await times(patches.length, (at) => {
        const row = { id: VALUES.id[at], email: TEXTS[at], ...patches[at]! };
        sqlite.exec(`INSERT INTO user VALUES (${FIELDS.map((field) => literal(row[field])).join()})`);
        return app.create(model, row);
      });
      const run = async (adapter: Adapter): Promise<void> => {
        for (const [at, { where, sortBy, offset, limit, update }] of program.entries()) {
          const order = `ORDER BY ${sortBy.field} ${sortBy.direction}, id ${sortBy.direction}`;
          const ids = sqlite.selectValues(`SELECT id FROM user ${sqlOf(where)} ${order}`);
          const found = await adapter.findMany({ model, where, sortBy, offset, limit });
          assert.deepEqual(
            found.map(({ id }) => id),
            ids.slice(offset, offset + limit),
          );
          assert.equal(await adapter.count({ model, where }), ids.length);
          if (at % 8 !== 7) continue; // more writes would soon leave no records that differ
          const set = Object.entries(update ?? {}).map(([field, value]) => `${field} = ${literal(value)}`);
          sqlite.exec(`${update ? `UPDATE user SET ${set.join()}` : "DELETE FROM user"} ${sqlOf(where)}`);
          assert.equal(await adapter[update ? "updateMany" : "deleteMany"]({ model, where, update }), ids.length);
        }
      };
      await (inTransaction ? app.adapter.transaction(run) : run(app.adapter));
      assert.equal(await app.count(model), sqlite.selectValue("SELECT count(*) FROM user"));
    });
    await fc.assert(property, { numRuns: LONG ? 300 : 30 });
  });

  test.for(["a_n", "a%n"])("take no character of %s for a wildcard", async (value) => {
    const app = await Application.start(kv);
    for (const name of ["ann", value]) await app.create("user", { email: name, name });
    for (const operator of ["contains", "starts_with", "ends_with"] as const) {
      const found = await app.adapter.findMany({ model: "user", where: [{ field: "name", operator, value }] });
      expect(found).toMatchObject([{ name: value }]);
    }
  });

  test("find nothing for a value that is missing or of another form, and refuse nonsense", async () => {
    const app = await Application.start(kv);
    await app.create("user", { id: "7", email: "7" });
    for (const field of ["id", "email", "image"])
      for (const value of [undefined, {}, ["7"], 7, " 7", "", "x".repeat(5_000)])
        expect(await app.count("user", { [field]: value })).toBe(0);
    const find = (query: object): Promise<unknown> => app.adapter.findMany({ model: "user", ...query });
    await expect(find({ limit: -1 })).rejects.toThrow("limit must be a whole number");
    await expect(find({ where: [{ field: "name", operator: "like", value: "" }] })).rejects.toThrow("no operator");
    await expect(find({ where: whereOf({ createdAt: "soon" }) })).rejects.toThrow("valid date");
    await app.adapter.delete({ model: "user", where: [] });
    expect(await find({ limit: "1", offset: "0" })).toHaveLength(1);
  });
});
