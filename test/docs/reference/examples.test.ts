// The examples of the reference, which come from doc comments. reference.test.ts keeps the pages current.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../../clients/packages.ts";
import { examplesOf, ROOT, Terminal } from "../terminal.ts";
import { PAGES } from "./outline.ts";

const FILES = Object.keys(PAGES).map((page) => `docs/reference/${page}.md`);
const EVERYDAY = /^(?:(?:kv|tx|collection|stream|lock)\.\w+|open|connect|key|attempt|anyOf)\n/;
/** A signature, a paragraph and an example. */
const COMPLETE = /^.+\n\n```typescript\n[^`]+```\n\n[A-Z](?:.+\n)+\n```ts\n/;
/** What the examples take for granted, beside the collection `users`. */
const PRELUDE = `
  import { anyOf, attempt, connect, key, type KvClient, type Transaction } from "holdfast";
  import { open } from "holdfast/embedded";
  import { z } from "zod";
  declare const kv: KvClient;
  declare const tx: Transaction;`;

test("each everyday method has a sentence and an example", () => {
  const entries = FILES.flatMap((file) => fs.readFileSync(path.join(ROOT, file), "utf8").split(/^#+ /m));
  const everyday = entries.filter((entry) => EVERYDAY.test(entry));
  expect(everyday.length).toBeGreaterThan(45);
  expect(everyday.filter((entry) => !COMPLETE.test(entry))).toEqual([]);
});

test.skipIf(!HAS_PACKAGES)("the examples of the reference compile", async () => {
  await using terminal = await Terminal.open();
  fs.symlinkSync(path.join(PACKAGES, "zod"), path.join(terminal.folder, "node_modules/zod"));
  const examples = FILES.flatMap((file) => examplesOf(file)).filter(({ language }) => language === "ts");
  const users = examples.find(({ text }) => text.includes("const users = "))?.text;
  for (const { at, text } of examples) {
    const file = path.join(terminal.folder, `${path.basename(at).replace(".md:", "-")}.mts`);
    fs.writeFileSync(file, `${PRELUDE}\n${users}\n{\n${text}}\n`);
  }
  const compilerOptions = { noEmit: true, rootDir: ".", typeRoots: [path.join(ROOT, "node_modules/@types")] };
  const project = { extends: path.join(ROOT, "tsconfig.json"), compilerOptions, include: ["*.mts"] };
  fs.writeFileSync(path.join(terminal.folder, "tsconfig.json"), JSON.stringify(project));
  expect(await terminal.run(process.execPath, [path.join(ROOT, "node_modules/typescript/bin/tsc")])).toBe("");
});
