// `tenants()`. test/docs/migrations.test.ts uses it as the manual does.
import { expect, test } from "vitest";
import { SCAN_LIMIT_MAX } from "../../../../shared/limits.ts";
import { toArray } from "../../../support/to-array.ts";
import { kv, names, prepared, useStore } from "./users.ts";

useStore();

test("it yields each tenant with a record once, also beyond one page of keys", async () => {
  const users = await prepared({ indexes: { all: {} } });
  expect(await toArray(users.tenants())).toEqual([]);
  const tenants = ["a:b~c", "definition", "record", "李 %", ...names(20)];
  for (const records of [users, ...tenants.map((name) => users.tenant(name))]) await records.insert({});
  await kv.putMany(names(SCAN_LIMIT_MAX).map((id) => [`users:record:record:${id}`, JSON.stringify({ id })]));
  await users.tenant("stray").insert({ id: "a" });
  await kv.delete("users:stray:record:a");
  expect((await toArray(users.tenants())).sort()).toEqual(tenants.sort());
});
