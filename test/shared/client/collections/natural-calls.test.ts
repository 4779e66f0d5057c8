// Calls as a hurried user writes them. test/clients/collections-oracle draws many more.
import { expect, test, vi } from "vitest";
import type { Fields } from "../../../../shared/json.ts";
import { declared, idsOf, prepared, schemaOf, stored, type Users, useStore } from "./users.ts";
import { useWarnings, warned } from "./warned.ts";

useStore();
useWarnings();

const BY_NAME = { unique: { one: ["name"] }, indexes: { all: { sort: ["name"] } } };
const deleting = (result: (record: Fields) => Fields) => (record: Fields) => {
  Reflect.deleteProperty(record, "token");
  return result(record);
};

test.each<[string, unknown, boolean | undefined, string | undefined, string[]]>([
  ["undefined", { token: undefined }, undefined, undefined, ["UNDEFINED_ERASES"]],
  ["undefined that is ignored", { token: undefined }, true, "t", []],
  ["undefined from a function", () => ({ token: undefined }), undefined, undefined, []],
  ["the same with ignoreUndefined", () => ({ token: undefined }), true, undefined, ["UNDEFINED_ERASES"]],
  ["a delete in the returned record", deleting((record) => record), undefined, undefined, []],
  ["a delete beside the returned patch", deleting(() => ({ visits: 2 })), undefined, "t", ["OMITTED_FIELD"]],
])("an update with %s", async (_, patch, ignoreUndefined, token, warnings) => {
  const users = await prepared({});
  await users.insert({ id: "a", token: "t", visits: 1 });
  const emitted = vi.spyOn(process, "emitWarning");
  const updated = await users.update("a", patch as Fields, { ignoreUndefined });
  expect([updated?.["token"], warned()]).toEqual([token, warnings]);
  if (warnings.length > 0) expect(emitted).toHaveBeenCalledWith(expect.stringContaining('"token"'), expect.anything());
});

test("values and bounds get the schema's case, and a search by prefix stays one", async () => {
  const users = await prepared({
    ...BY_NAME,
    schema: schemaOf((it) => ({ ...it, name: String(it["name"]).toLowerCase() })),
  });
  for (const name of ["123", "Ann@x", "ann_b@x", "Zoe", "李"]) await users.insert({ id: name, name });
  const between = async (from: string, to: string) => idsOf(await users.list("all", {}, { from, to }));
  expect(await users.find("one", { name: "ZOE" })).toMatchObject({ id: "Zoe" });
  expect(await between("A", "C")).toEqual(["Ann@x", "ann_b@x"]);
  expect(await between("ann@", "annA")).toEqual(["Ann@x"]);
  expect(await between("Z", "[")).toEqual(["Zoe"]);
});

test("null that becomes 0 warns only if the schema coerces text, too", async () => {
  await prepared({});
  const defaulting = schemaOf((it) => typeof (it["age"] ?? 0) === "number" && { ...it, age: it["age"] ?? 0 });
  await declared({ schema: defaulting }).insert({ age: null });
  expect(warned()).toEqual([]);
  await declared({ schema: schemaOf((it) => ({ ...it, age: Number(it["age"]) })) }).insert({ age: null });
  expect(warned()).toEqual(["COERCED_VALUE"]);
});

test("onInvalid gets a record that has become invalid, and the page stays full", async () => {
  const users = await prepared(BY_NAME);
  for (const name of "abc") await users.insert({ id: name, name });
  const errors: unknown[] = [];
  const schema = schemaOf((it) => it["name"] !== "a" && it);
  const strict = declared({ ...BY_NAME, schema, onInvalid: (error: unknown) => errors.push(error) });
  expect(idsOf(await strict.list("all", {}, { limit: 2 }))).toEqual(["b", "c"]);
  expect(errors).toMatchObject([{ code: "INVALID_VALUE", details: { id: "a" } }]);
});

test.each<[string, (old: Users) => Promise<unknown>, string[]]>([
  ["puts the record", (old) => old.put({ id: "a", home: {} }), ["NEWER_FIELDS"]],
  ["replaces a nested object", (old) => old.update("a", { home: { city: "Oslo" } }), ["NEWER_FIELDS"]],
  ["removes a field of its own", (old) => old.update("a", () => ({ name: undefined })), []],
  ["deletes the record", (old) => old.delete("a"), []],
])("old code warns if it drops the fields of a higher version: it %s", async (_name, write, warnings) => {
  const schema = schemaOf(({ id, name, home }) => ({ id, name, home: { city: (home as Fields)["city"] } }));
  const old = await prepared({ schema });
  const newer = await prepared({ version: 1 });
  await newer.insert({ id: "a", name: "a", rank: 1, home: { city: "Rome", zip: "00100" } });
  await write(old);
  expect(warned()).toEqual(warnings);
});

test("a schema that changes its input does not change the entries of a write", async () => {
  const schema = schemaOf((value) => ((value["tags"] as string[]).includes("bad") ? spoil(value) : value));
  const users = await prepared({ schema, indexes: { tags: { by: ["tags"] } } });
  await declared({}).insert({ id: "a", tags: ["bad"] });
  await expect(users.update("a", { name: "a" })).rejects.toMatchObject({ code: "INVALID_VALUE" });
  await users.delete("a");
  expect(await stored("users::")).toEqual({});
});

function spoil(value: Fields): false {
  (value["tags"] as string[]).pop();
  return false;
}
