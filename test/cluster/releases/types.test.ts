// Programs that compile with the types of a release compile with today's: the examples of its
// manual, which come from the history of the repository, and uses of types that no example has.
import { execFileSync } from "node:child_process";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { beforeAll, expect, test } from "vitest";
import { compile } from "../../clients/compile.ts";
import { HAS_PACKAGES } from "../../clients/packages.ts";
import { codeBlocks } from "../../docs/markdown.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { hasReleases, RELEASES } from "../../support/processes/release.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
/** The reference only quotes fragments from comments, which are no programs. */
const MANUAL = ["README.md", "docs", ":!docs/reference"];
/** Their examples import packages that `test/clients/install` brings. */
const ADAPTER_PAGES = [
  "README.md",
  "docs/adapters.md",
  "docs/better-auth.md",
  "docs/collections.md",
  "docs/migrations.md",
  "docs/queries.md",
  "docs/recipes.md",
  "docs/records.md",
  "docs/schemas.md",
];
/** In releases with collections, each example of these pages continues the one before. */
const CONTINUOUS = ["README.md", "docs/collections.md", "docs/queries.md", "docs/records.md"];
/** An example of records.md imports the one before it. */
const OWN_IMPORT = /^import .* from "\.\/schemas\.ts";$/m;

const PROGRAMS = {
  a1b35d9: `
    import type { ConnectOptions, KvClient, TlsMaterial } from "holdfast";
    export const tlsOf = (options: ConnectOptions): TlsMaterial | undefined => options.tls;
    export const double: Pick<KvClient, "count"> = { count: async () => ({ estimate: 3 }) };
    export const counted: Awaited<ReturnType<KvClient["count"]>> = { estimate: 3 };`,
  "3b11b5fd": `
    import type { ConnectOptions, KvClient } from "holdfast";
    const pem = Buffer.alloc(1);
    export const options: ConnectOptions = { tls: { ca: pem, cert: "", key: new Uint8Array(1) } };
    export const ca: string | Uint8Array | undefined = options.tls?.ca;
    export const { count }: { count: number } = await kv.count({ prefix: "orders~", from: "1" });
    export const text: string = (await kv.count({ prefix: "orders~" })).count.toFixed();
    export const { estimate }: { estimate: number } = await kv.count({ timeoutMs: 1 });
    export const double: Pick<KvClient, "count"> = { count: async () => ({ count: 1, estimate: 3 }) };`,
  c56ad686: `
    import type { ChangeOptions, Conditions, DeleteOptions, KvClient, PutOptions, Written } from "holdfast";
    type Options = PutOptions | DeleteOptions | ChangeOptions | Conditions;
    export const versionOf = (version: Options["ifVersion"]): string | undefined => version;
    export const put = (options: PutOptions): Promise<Written> => kv.put("a", "1", options);
    const fake = (_key: string, _value: unknown, options: PutOptions = {}) => put(options);
    export const double: Pick<KvClient, "put"> = { put: fake };`,
};

const hasHistory = hasReleases();

beforeAll(() => buildProgram());

test("programs that read options back, or have test doubles, compile", () => {
  expect(compile(PROGRAMS)).toBe("");
});

test("every write takes the version of an entry that may be absent", () => {
  const program = `
    const entry = await kv.get("a");
    await kv.put("a", "1", { ifVersion: entry?.version ?? null, ttlMs: 1 });
    export const options = { ifVersion: entry?.version ?? null };
    await Promise.all([kv.putJson("a", 1, options), kv.putMany([], options)]);
    await Promise.all([kv.delete("a", options), kv.deleteMany([], options)]);
    kv.atomic().put("a", "1", options).putJson("a", 1, options).delete("a", options);
    await kv.transaction((tx) => [tx.put("a", "1", options), tx.putJson("a", 1, options), tx.delete("a", options)]);`;
  expect(compile({ program })).toBe("");
});

test("the step of the manual mends a wrapper of 0.9.0, which then takes null", () => {
  const program = `
    import type { KvClient } from "holdfast";
    declare function audit(options: Parameters<KvClient["put"]>[2]): void;
    const put: KvClient["put"] = (key, value, options) => (audit(options), kv.put(key, value, options));
    await put("a", "1", { ifVersion: null });`;
  expect(compile({ program })).toBe("");
});

test("no write of a collection takes the transaction of a live query", () => {
  const writes = {
    insert: `insert({ id: "1" }, { tx })`,
    put: `put({ id: "1" }, { tx })`,
    update: `update("1", {}, { tx })`,
    upsert: `upsert("id", { id: "1" }, { insert: { id: "1" }, update: {} }, { tx })`,
    delete: `delete("1", { tx })`,
  };
  const users = `declare const users: import("holdfast").Collection<{ id: string }, { id: string }, {}, { id: ["id"] }>`;
  const inside = (method: string): Record<string, string> =>
    Object.fromEntries(
      Object.entries(writes).map(([name, call]) => [name, `${users}; kv.${method}((tx) => users.${call}); export {};`]),
    );
  expect(compile(inside("transaction"))).toBe("");
  expect(compile(inside("watchQuery")).match(/^\w+(?=\.mts)/gm)).toEqual(Object.keys(writes).toSorted());
});

test("the compiler still finds mistakes", () => {
  const errors = compile({
    count: `export const { estimate } = await kv.count({ prefix: "orders~" });`,
    put: `export const written = kv.put("a", "1", { ifVersion: await kv.get("a") });`,
    tls: `export const options: import("holdfast").ConnectOptions = { tls: { ca: "" } };`,
  });
  expect(errors.match(/^\w+(?=\.mts)/gm)).toEqual(["count", "put", "tls"]);
});

test.skipIf(!hasHistory)("the examples of each release compile", () => {
  expect(compile(examples((page) => !ADAPTER_PAGES.includes(page)))).toBe("");
});

test.skipIf(!hasHistory || !HAS_PACKAGES)("the examples of each release's adapters compile", () => {
  expect(compile(examples((page) => ADAPTER_PAGES.includes(page)))).toBe("");
});

/** By the first release that has it, page and line. */
function examples(isWanted: (page: string) => boolean): Record<string, string> {
  const git = (...args: string[]): string => execFileSync("git", args, { cwd: ROOT, encoding: "utf8" });
  const names = new Map<string, string>();
  for (const commit of Object.values(RELEASES)) {
    const files = git("grep", "-l", "^```ts", commit, "--", ...MANUAL)
      .trim()
      .split("\n");
    const hasCollections = files.includes(`${commit}:docs/collections.md`);
    for (const page of files.map((file) => file.slice(commit.length + 1)).filter(isWanted)) {
      const blocks = codeBlocks({ path: page, text: git("show", `${commit}:${page}`) }).filter(
        ({ language }) => language === "ts",
      );
      const whole = { text: blocks.map(({ text }) => text.replace(OWN_IMPORT, "")).join("\n"), line: 1 };
      for (const { text, line } of hasCollections && CONTINUOUS.includes(page) ? [whole] : blocks)
        if (!names.has(text)) names.set(text, `${commit}-${path.basename(page, ".md")}-${line}`);
    }
  }
  expect(names.size).toBeGreaterThan(10);
  return Object.fromEntries([...names].map(([text, name]) => [name, text]));
}
