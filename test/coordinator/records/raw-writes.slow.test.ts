// Commands for keys warn when they write into a collection, and their advice mends it.
import { expect, test, vi } from "vitest";
import { RawWrites } from "../../../coordinator/shell/io/raw-writes.ts";
import { createCollection } from "../../../shared/client/collections/collection.ts";
import { ANN, BOB, DECLARED, followAdvice, kv, ndjson, run, stored, users, useUsers } from "./store.ts";

useUsers();

const ENTRY = { key: "users::record:2", value: JSON.stringify(BOB) };

test.for([
  [`put users::record:1 '${JSON.stringify({ ...ANN, email: "new" })}'`],
  ["del users::record:1 --json"],
  ["del users::email.1:=ann@example.org#"],
  ["del --prefix users::age --yes"],
  ["expire users::record:1 1d"],
  ["atomic", "del users::record:1\ncommit\n"],
  ["import -", ndjson([ENTRY])],
  ["import - --if-absent", `${ndjson([ENTRY, ENTRY])}{ a line that fails\n`],
])("%s warns once", async ([line = "", input]) => {
  await users.insert(ANN);
  const printed = await run(line, input);
  expect(await users.check()).not.toEqual([]);
  expect(await followAdvice(printed)).toEqual([0]);
  expect(await users.check()).toEqual([]);
});

test.for([
  "put music::record:1 x",
  "put users:note x",
  "put users::record:1 x --if-absent",
  "get users::record:1",
  "del --prefix users: --yes",
])("%s does not warn", async (line) => {
  await users.insert(ANN);
  expect((await run(line)).errors).not.toContain("Warning");
});

test("an import that brings the definition warns too, and names the prefix", async () => {
  const others = createCollection(kv.prefix("my shop:"), "users", DECLARED);
  await others.prepare();
  await others.insert(ANN);
  const { output } = await run("export - 'my shop:'");
  await kv.deletePrefix("my shop:");
  const printed = await run("import -", output.replace(/^.*email\.1.*\n/m, ""));
  expect(printed.errors).toContain("prepare()");
  expect(await followAdvice(printed)).toEqual([0]);
  expect([await others.check(), await stored(others)]).toEqual([[], [ANN]]);
});

test("each definition is read once, and other keys cost no request", async () => {
  const read = vi.fn<(key: string) => Promise<null>>(async () => null);
  const writes = new RawWrites(read);
  const keys = ["apple", "user:1:name", "a::record:1", "a:acme:record:2", "a::email.1:=x#"];
  await Promise.all(keys.map((key) => writes.observe({ op: "delete", key }, async () => {})));
  expect(read.mock.calls).toEqual([["a:definition~00"]]);
});
