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
  "docs/schemas.md",
];
/** In releases with collections, each example of these pages continues the one before. */
const CONTINUOUS = ["README.md", "docs/collections.md", "docs/queries.md"];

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

test("the compiler still finds mistakes", () => {
  const errors = compile({
    count: `export const { estimate } = await kv.count({ prefix: "orders~" });`,
    tls: `export const options: import("holdfast").ConnectOptions = { tls: { ca: "" } };`,
  });
  expect(errors.match(/^\w+(?=\.mts)/gm)).toEqual(["count", "tls"]);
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
      const whole = { text: blocks.map(({ text }) => text).join("\n"), line: 1 };
      for (const { text, line } of hasCollections && CONTINUOUS.includes(page) ? [whole] : blocks)
        if (!names.has(text)) names.set(text, `${commit}-${path.basename(page, ".md")}-${line}`);
    }
  }
  expect(names.size).toBeGreaterThan(10);
  return Object.fromEntries([...names].map(([text, name]) => [name, text]));
}
