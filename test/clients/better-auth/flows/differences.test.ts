// The differences from SQLite that docs/better-auth.md and the comment of `holdfastAdapter` name,
// each with the results of both.
import { describe, expect, test } from "vitest";
import type { Fields } from "../../../../shared/json.ts";
import { kv } from "../../../shared/client/collections/users.ts";
import { HAS_PACKAGES } from "../../packages.ts";
import { type Application, credentials } from "../application.ts";
import { useAuthStore } from "../store.ts";
import { Side } from "./side.ts";
import { openSqlite } from "./sqlite.ts";

type Probe = (app: Application) => Promise<unknown>;

useAuthStore();

function stored(field: string, value: unknown): Probe {
  return (app) =>
    app.create("user", { ...credentials("ann"), [field]: value }).then(
      (user) => user[field],
      () => "refused",
    );
}

function matches(user: Fields, clause: object): Probe {
  return async (app) => {
    await app.create("user", { ...credentials("ann"), ...user });
    return await app.adapter.count({ model: "user", where: [clause] });
  };
}

async function firstListed(app: Application): Promise<unknown> {
  await app.create("user", credentials("first"));
  await app.create("user", { ...credentials("oldest"), createdAt: new Date(0) });
  return (await app.adapter.findMany({ model: "user" }))[0]!["name"];
}

const DIFFERENCES: readonly [name: string, probe: Probe, onSqlite: unknown, onHoldfast: unknown][] = [
  ["the order without sortBy", firstListed, "first", "oldest"],
  ["a search in another case", matches({}, { field: "name", operator: "contains", value: "ANN" }), 1, 0],
  ["case beyond ASCII", matches({ name: "É" }, { field: "name", value: "é", mode: "insensitive" }), 0, 1],
  ["text against a number", matches({ age: "many" }, { field: "age", operator: "gt", value: 5 }), 1, 0],
  ["2 in a field for booleans", matches({ emailVerified: 2 }, { field: "emailVerified", value: false }), 0, 1],
  ["a required field without a value", stored("name", null), "refused", null],
  ["a number in a field for text", stored("name", 1.5), "1.5", 1.5],
  ["numeric text beyond 2^53", stored("age", "1e30"), 1e30, "1e30"],
];

describe.skipIf(!HAS_PACKAGES)("SQLite differs in", () => {
  test.for(DIFFERENCES)("%s", async ([, probe, ...expected]) => {
    using sqlite = await openSqlite();
    const sides = [new Side(kv, sqlite), new Side(kv)];
    for (const side of sides) await side.deploy();
    expect(await Promise.all(sides.map(({ app }) => probe(app)))).toEqual(expected);
  });
});
