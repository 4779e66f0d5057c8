// Every option of the client library has a doc comment, which the reference shows. Where the manual
// also has a table of options, that is complete.
//
// A table begins with "| option of `lock` |", and each row names its options in the first cell.
import fs from "node:fs";
import { expect, test } from "vitest";

const read = (file: string): string => fs.readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");

const TABLES = [
  { page: "docs/watches.md", of: "`watch`", type: "WatchOptions" },
  { page: "docs/watches.md", of: "`live`", type: "LiveOptions" },
  { page: "docs/streams.md", of: "`stream`", type: "StreamOptions" },
  { page: "docs/streams.md", of: "`read`", type: "ReadOptions" },
  { page: "docs/locks.md", of: "`lock`", type: "LockOptions" },
];

const INTERFACE = /^export interface (\w+)[^{]*\{$(.*?)^\}/gms;
const MEMBER = /^ {2}(?:readonly )?(\w+)\??[:(]/gm;
const SOURCES = [
  "shared/client/values/options.ts",
  "shared/client/embedded/options.ts",
  "shared/client/collections/model/types.ts",
];
const declarations = SOURCES.flatMap((file) => [...read(file).matchAll(INTERFACE)]);
const bodies = new Map(declarations.map(([, name = "", body = ""]) => [name, body]));

function declaredOptions(type: string): string[] {
  return [...(bodies.get(type) ?? "").matchAll(MEMBER)].map(([, name = ""]) => name);
}

function documentedOptions(page: string, of: string): string[] {
  const paragraphs = read(page).split("\n\n");
  const table = paragraphs.find((text) => text.startsWith(`| option of ${of} |`)) ?? "";
  const rows = table.trim().split("\n").slice(2);
  return rows.flatMap((row) => row.split("|")[1]?.match(/\w+/g) ?? []);
}

test.for(TABLES)("$page lists exactly the options of $type", ({ page, of, type }) => {
  const declared = declaredOptions(type);
  expect(declared).not.toEqual([]);
  expect(documentedOptions(page, of).toSorted()).toEqual(declared.toSorted());
});

test("every option has a doc comment", () => {
  const types = [...bodies].filter(([name]) => /Options$|^Conditions$|^Bounds$/.test(name));
  expect(types.length).toBeGreaterThan(20);
  const bare = types.flatMap(([type, body]) => {
    const members = [...body.matchAll(MEMBER)].filter(({ index }) => !body.endsWith("*/\n", index));
    return members.map(([, name]) => `${type}.${name}`);
  });
  expect(bare).toEqual([]);
});
