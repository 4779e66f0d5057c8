// Compares the option types of the client library with the tables of the manual.
//
// A table begins with "| option of `put` |", and each row names its options in the first cell.
import fs from "node:fs";
import { expect, test } from "vitest";

const read = (file: string): string => fs.readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");

/** These options have one table, which the tables of the methods do not repeat. */
const COMMON = "OperationOptions";
const TABLES = [
  { page: "docs/client.md", of: "most operations", type: COMMON },
  { page: "docs/client.md", of: "`connect`", type: "ConnectOptions" },
  { page: "docs/client.md", of: "`put`", type: "PutOptions" },
  { page: "docs/client.md", of: "`delete`", type: "DeleteOptions" },
  { page: "docs/client.md", of: "`expire`", type: "ExpireOptions" },
  { page: "docs/client.md", of: "`increment`", type: "IncrementOptions" },
  { page: "docs/client.md", of: "`scan`", type: "ScanPageOptions" },
  { page: "docs/client.md", of: "`count`", type: "CountOptions" },
  { page: "docs/watches.md", of: "`watch`", type: "WatchOptions" },
  { page: "docs/watches.md", of: "`live`", type: "LiveOptions" },
  { page: "docs/streams.md", of: "`stream`", type: "StreamOptions" },
  { page: "docs/streams.md", of: "`read`", type: "ReadOptions" },
  { page: "docs/embedded.md", of: "`open`", type: "OpenOptions" },
  { page: "docs/locks.md", of: "`lock`", type: "LockOptions" },
];

const INTERFACE = /^export interface (\w+)([^{]*)\{$(.*?)^\}/gms;
const MEMBER = /^ {2}(?:readonly )?(\w+)\??[:(]/gm;
const SOURCES = ["shared/client/values/options.ts", "shared/client/embedded/options.ts"];
const declarations = SOURCES.flatMap((file) => [...read(file).matchAll(INTERFACE)]);
const interfaces = new Map(declarations.map(([, name = "", header = "", body = ""]) => [name, { header, body }]));

/** The interface and its ancestors. Ignores `Omit`, so that `scan` and `scanPage` share a table. */
function lineageOf(type: string): string[] {
  const named = interfaces.get(type)?.header.match(/\w+/g) ?? [];
  return [type, ...named.filter((name) => interfaces.has(name) && name !== COMMON).flatMap(lineageOf)];
}

function declaredOptions(type: string): string[] {
  const bodies = lineageOf(type).map((name) => interfaces.get(name)?.body);
  return [...bodies.join("\n").matchAll(MEMBER)].map(([, name = ""]) => name);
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

test("every interface of options has a table", () => {
  const documented = TABLES.flatMap(({ type }) => lineageOf(type));
  const declared = [...interfaces.keys()].filter((name) => name.endsWith("Options"));
  expect(documented).toEqual(expect.arrayContaining(declared));
});
