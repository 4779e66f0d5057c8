// Programs that compile with the types of a release compile with today's: the examples of its
// manual, which come from the history of the repository, and uses of types that no example has.
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../../clients/packages.ts";
import { codeBlocks } from "../../docs/markdown.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { hasReleases, RELEASES } from "../../support/processes/release.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
/** Their examples import packages that `test/clients/install` brings. */
const ADAPTER_PAGES = ["docs/adapters.md", "docs/schemas.md"];
/** The manual says that examples use this client unless they have their own. */
const GLOBALS = 'import type { KvClient } from "holdfast"; declare global { const kv: KvClient; }';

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
};

const hasHistory = hasReleases();

beforeAll(() => buildProgram());

test("programs that read options back, or have test doubles, compile", () => {
  expect(compile(PROGRAMS)).toBe("");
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
    const files = git("grep", "-l", "^```ts", commit, "--", "README.md", "docs").trim().split("\n");
    for (const page of files.map((file) => file.slice(commit.length + 1)).filter(isWanted))
      for (const { language, text, line } of codeBlocks({ path: page, text: git("show", `${commit}:${page}`) }))
        if (language === "ts" && !names.has(text)) names.set(text, `${commit}-${path.basename(page, ".md")}-${line}`);
  }
  expect(names.size).toBeGreaterThan(10);
  return Object.fromEntries([...names].map(([text, name]) => [name, text]));
}

/** @returns the compiler's errors */
function compile(programs: Readonly<Record<string, string>>): string {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-types-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }));
  const project = path.join(folder, "project");
  for (const name of ["node_modules", "project"]) fs.mkdirSync(path.join(folder, name));
  fs.symlinkSync(ROOT, path.join(folder, "node_modules/holdfast"));
  for (const name of ["node_modules/@opentelemetry", "node_modules/bullmq"])
    fs.symlinkSync(path.join(ROOT, name), path.join(folder, name));
  if (HAS_PACKAGES) fs.symlinkSync(PACKAGES, path.join(project, "node_modules"));

  fs.writeFileSync(path.join(project, "globals.d.mts"), GLOBALS);
  for (const [name, text] of Object.entries(programs)) fs.writeFileSync(path.join(project, `${name}.mts`), text);
  const compilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    module: "nodenext",
    target: "es2022",
    lib: ["es2023", "esnext.disposable"],
    types: ["node"],
    typeRoots: [path.join(ROOT, "node_modules/@types")],
  };
  fs.writeFileSync(path.join(project, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  const compiler = path.join(ROOT, "node_modules/typescript/bin/tsc");
  const { stdout, stderr } = spawnSync(process.execPath, [compiler], { cwd: project, encoding: "utf8" });
  return stdout + stderr;
}
