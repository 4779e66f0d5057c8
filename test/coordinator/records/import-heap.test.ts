// The real command imports files of several forms with a small heap. It never aborts.
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Terminal } from "../../docs/terminal.ts";

const HEAP_MIB = 64;
const FIRST = `import { open } from "holdfast/embedded";
  const kv = await open("./data");
  const schema = { "~standard": { version: 1, validate: (value) => ({ value }) } };
  const rows = kv.collection("rows", { schema });
  await rows.prepare(); await rows.insert({ id: "first", text: "a", list: [] }); await kv.close();`;

/** Each `{}` takes about twenty times its text. */
const LIST = JSON.stringify(Array.from({ length: 100 }, () => ({})));
const objects = (count: number): string[] => Array.from({ length: count }, (_, id) => `{"id":"${id}","list":${LIST}}`);
const csv = (count: number, text: string): string =>
  `id,text,list\n${Array.from({ length: count }, (_, id) => `${id},${text},[]\n`).join("")}`;

let terminal: Terminal;

beforeAll(async () => {
  terminal = await Terminal.open();
  fs.writeFileSync(path.join(terminal.folder, "first.mjs"), FIRST);
  await terminal.run(process.execPath, ["first.mjs"]);
});
afterAll(() => terminal[Symbol.asyncDispose]());

function importOf(text: string): Promise<string> {
  fs.writeFileSync(path.join(terminal.folder, "file"), text);
  const command = `NODE_OPTIONS=--max-old-space-size=${HEAP_MIB} holdfast records rows import file`;
  return terminal.shell(`${command} 2>&1 || echo "status $?"`);
}

test.for<[string, () => string]>([
  ["CSV with short rows", () => csv(600_000, "a")],
  ["text that alone is too large", () => csv(4_000, `${"a".repeat(10_000)}語`)],
  ["NDJSON", () => objects(20_000).join("\n")],
  ["an array", () => `[${objects(20_000).join()}]`],
  ["a wrapped list", () => `{"total":1,"data":[${objects(20_000).join()}]}`],
])("%s is refused, with the way to a larger heap", async ([, file]) => {
  expect(await importOf(file())).toMatch(/nothing was stored.*--max-old-space-size=128\b.*status 2\n$/s);
});

test("a file of a fifth of the heap is checked to its end, if that fits", async () => {
  expect(await importOf(`${csv(1_300, "a".repeat(10_000))}last`)).toContain("row 1302: the header has 3 cells");
});
