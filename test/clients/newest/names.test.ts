// libraries.ts keeps up with the manual. This finds a library in an import, an `npm install`, a
// scoped name, or a table of libraries. It cannot recognize a plain name in a sentence.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { NOT_TRIED, TRIED } from "./libraries.ts";

const ROOT = path.resolve(import.meta.dirname, "../../..");
const DOCS = fs.readdirSync(path.join(ROOT, "docs")).filter((name) => name.endsWith(".md"));
const MANUAL = ["README.md", ...DOCS.map((name) => `docs/${name}`)]
  .map((page) => fs.readFileSync(path.join(ROOT, page), "utf8"))
  .join("\n");
const KNOWN = [...Object.keys(TRIED), ...Object.values(NOT_TRIED).flat()].map((name) => name.toLowerCase());

/** The start of each table of libraries, and the column with their names. */
const TABLES = [
  ["| for | libraries | adapter |", 2],
  ["These work unchanged:\n\n| for | |", 2],
] as const;
/** The other words in those columns. */
const FILLER = `and to with its for of except stores streams adapter delivers nothing
  redis-strings createshardedadapter`.split(/\s+/);

function unknownLibraries(manual: string): string[] {
  const matches = (pattern: RegExp): string[] => [...manual.matchAll(pattern)].map(([, found = ""]) => found);
  const cells = TABLES.flatMap(([start, column]) => {
    expect(manual).toContain(start);
    const [table = ""] = manual.slice(manual.indexOf(start) + start.length).split("\n\n");
    const rows = table.split("\n").slice(2);
    return rows.map((row) => row.split("|")[column] ?? "");
  });
  const mentions = [
    ...matches(/(?:\bfrom |\brequire\()"([^"]+)"[;)]/g).map((name) => name.replace(/^([\w-]+)\/.*/, "$1")),
    ...matches(/\bnpm install ([^`#\n]+)/g),
    ...matches(/`(@[\w-]+\/[\w.-]+)`/g),
    ...cells,
  ];
  let text = mentions.join(" ").toLowerCase();
  for (const name of KNOWN.filter((known) => known.includes(" "))) text = text.replaceAll(name, "");
  const words = text.split(/[\s,;`]+/).map((word) => word.replace(/\.$|@\d+$/, ""));
  const isOurs = (word: string): boolean => /^(?:$|[\d.-]|node:|holdfast|git\+)/.test(word);
  return [...new Set(words)].filter((word) => !isOurs(word) && !KNOWN.includes(word) && !FILLER.includes(word));
}

test("libraries.ts has every library of the manual", () => {
  expect(unknownLibraries(MANUAL)).toEqual([]);
});

test("a new library is found in each of those places", () => {
  const more = 'import a from "one";\n`npm install two`, or `@scope/three`';
  const manual = MANUAL.replace("| locks | redlock", "| locks | four 2, redlock") + more;
  expect(unknownLibraries(manual)).toEqual(["one", "two", "@scope/three", "four"]);
});

test("the manual names every library of libraries.ts", () => {
  expect(KNOWN.filter((name) => !MANUAL.toLowerCase().includes(name))).toEqual([]);
});
