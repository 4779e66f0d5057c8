// How `records` shows that a collection has tenants.
import { expect, test } from "vitest";
import { openCollection } from "../../../coordinator/records/stored-collection.ts";
import { ANN, followAdvice, kv, run, users, useUsers } from "./store.ts";

useUsers();

test("tenants lists those that have records, by name", async () => {
  await users.insert(ANN);
  expect(await run("records users tenants")).toEqual({ status: 0, output: "", errors: "No tenants.\n" });
  for (const tenant of ["鍵", "b:c~d", "a b", "stray"]) await users.tenant(tenant).insert(ANN);
  await kv.delete("users:stray:record:1");
  expect(await run("records users tenants")).toEqual({ status: 0, output: "a b\nb:c~d\n鍵\n", errors: "" });
  expect((await run("records users tenants --json")).output).toBe('{"status":"ok","tenants":["a b","b:c~d","鍵"]}\n');
});

test.for([
  "list",
  "list --json",
  "count",
  "count age age=30",
  "get 1",
  "find email email=a",
  "update 1 {}",
  "delete 1",
  "export -",
  "list --tenant acne",
])("the empty answer of %s mentions tenants, and keeps its output and status", async (words) => {
  const { errors, ...before } = await run(`records users ${words}`);
  expect(errors).not.toContain("users tenants");
  await users.tenant("acme").insert(ANN);
  const after = await run(`records users ${words}`);
  expect(after).toEqual({ ...before, errors: expect.stringContaining("records users tenants`") as string });
  expect(await followAdvice(after)).toEqual([0]);
});

test("an import without --tenant mentions them, unless it joins records without one", async () => {
  await users.tenant("acme").insert(ANN);
  expect((await run("records users import -", JSON.stringify(ANN))).errors).toContain("need --tenant");
  expect((await run("records users import -", JSON.stringify(ANN))).errors).not.toContain("tenant");
});

test("a search ends at its limits, and says so", async () => {
  for (const tenant of ["a", "b"])
    await users.tenant(tenant).insertMany(Array.from({ length: 600 }, () => ({ age: 1 })));
  const collection = await openCollection(kv, "users");
  expect(await collection?.tenants({ keysMax: Infinity, tenantsMax: 2 })).toEqual({
    tenants: ["a", "b"],
    partial: false,
  });
  expect(await collection?.tenants({ keysMax: Infinity, tenantsMax: 1 })).toEqual({ tenants: ["a"], partial: true });
  expect(await collection?.tenants({ keysMax: 1, tenantsMax: 2 })).toMatchObject({ partial: true });
});
