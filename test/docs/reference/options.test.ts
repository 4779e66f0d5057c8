// Every option of the client library has a doc comment, because only the reference explains it.
import fs from "node:fs";
import { expect, test } from "vitest";

const INTERFACE = /^export interface (\w+)[^{]*\{$(.*?)^\}/gms;
const MEMBER = /^ {2}(?:readonly )?(\w+)\??[:(]/gm;
const SOURCES = ["values/options.ts", "embedded/options.ts", "collections/model/types.ts"];

const read = (file: string): string =>
  fs.readFileSync(new URL(`../../../shared/client/${file}`, import.meta.url), "utf8");

test("every option has a doc comment", () => {
  const declarations = SOURCES.flatMap((file) => [...read(file).matchAll(INTERFACE)]);
  const types = declarations.filter(([, name = ""]) => /Options$|^Conditions$|^Bounds$/.test(name));
  expect(types.length).toBeGreaterThan(20);
  const bare = types.flatMap(([, type, body = ""]) => {
    const members = [...body.matchAll(MEMBER)].filter(({ index }) => !body.endsWith("*/\n", index));
    return members.map(([, name]) => `${type}.${name}`);
  });
  expect(bare).toEqual([]);
});
