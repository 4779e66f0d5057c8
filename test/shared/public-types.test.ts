import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { unexportedTypes } from "../support/public-types.ts";

const read = (file: string): string => readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");

type Exports = Record<string, Partial<Record<"import" | "require", { readonly types: string }>>>;

test.each(["import", "require"] as const)("every type in a public signature is exported, for %s", (form) => {
  const { exports } = JSON.parse(read("package.json")) as { readonly exports: Exports };
  const entryPoints = Object.values(exports)
    .flatMap((entry) => entry[form]?.types ?? [])
    .map((file) => file.replace("./dist/", "").replace("client/cjs", "shared").replace(".d.ts", ".ts"));
  expect(entryPoints).toContain("shared/client/client.ts");
  const constructed = ["KvError", "KeyvStore", "RateLimitStore", "SessionStore"];
  const opaque = ["BullmqBackend"]; // only BullMQ calls it, through its own interface
  expect(unexportedTypes({ entryPoints, read, constructed, opaque })).toEqual([]);
});

test("the check follows imports, members and base types, and skips what is private", () => {
  const files: Record<string, string> = {
    "main.ts": 'export { Store } from "./store.ts"; export type { Shown } from "./types.ts";',
    "store.ts": `import type { Hidden as Result, Inner, Options, Shown } from "./types.ts";
      export class Store {
        #inner: Inner;
        constructor(options: Options) {}
        get(shown: Shown): Promise<Result> { let inner: Inner; }
      }`,
    "types.ts": `interface Base {} export interface Hidden extends Base {}
      export type Inner = 1; export type Options = 2; export type Shown = 3;`,
  };
  const found = unexportedTypes({
    entryPoints: ["main.ts"],
    read: (file) => files[file] ?? "",
    constructed: ["Store"],
    opaque: [],
  });
  expect(found).toEqual(["types.ts: Options", "types.ts: Hidden", "types.ts: Base"]);
});
