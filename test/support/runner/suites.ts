// Decides whether a test file belongs to `npm test` or to a later tier (tiers.ts).
//
// `npm test` needs nothing but Node.js, skips nothing, and is quick. So it leaves out each file
// that can start a process or skip a test, by itself or through the files of test/ that it imports.
// It also leaves out `*.slow.test.ts`: files that compute or wait for seconds. Its only tests
// with processes are those in test/smoke/.
//
// `npm run test:long` takes the files of both that do something else in it.
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { codeOnly, importsOf, type SourceFile } from "../source-text.ts";

const STARTERS = ["node:child_process", "playwright-core"];
const VARYING = ["test/support/long.ts", "test/support/seed.ts", "fast-check"];
const SKIPS = /\.(?:skipIf|runIf)\(|\b(?:test|describe)\.skip\b|(?<![.#\w])skip\(/;
/** Tests of these subjects depend on the real number of slots. */
const NEEDS_ALL_SLOTS =
  /^test\/(?:storage-node|simulation|models|contract|docs|shared\/(?:model|protocol))\/|\/ring\/|scan|count|usage|expiry/;

/** Each test file is in one of these lists. `npm test` runs the first two. */
export interface Suites {
  readonly inProcess: string[];
  readonly smoke: string[];
  readonly slow: string[];
  readonly withProcesses: string[];
}

/** All TypeScript files in test/. @param root The folder of the repository */
export function readTests(root: string): SourceFile[] {
  return readdirSync(path.join(root, "test"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts"))
    .map((name) => ({ path: `test/${name}`, text: readFileSync(path.join(root, "test", name), "utf8") }));
}

export function suitesOf(files: readonly SourceFile[]): Suites {
  const leftOut = startingOrSkipping(files);
  const suites: Suites = { inProcess: [], smoke: [], slow: [], withProcesses: [] };
  for (const { path: file } of files) {
    if (!file.endsWith(".test.ts")) continue;
    if (file.startsWith("test/smoke/")) suites.smoke.push(file);
    else if (file.endsWith(".slow.test.ts")) suites.slow.push(file);
    else suites[leftOut.has(file) ? "withProcesses" : "inProcess"].push(file);
  }
  return suites;
}

/** Leaves out the tests that have no long variant and use no seed, even through their imports. */
export function varyingInLongRuns(files: readonly SourceFile[]): SourceFile[] {
  const varying = withImporters(VARYING, files);
  return files.filter((file) => varying.has(file.path) || !file.path.endsWith(".test.ts"));
}

/** The files whose clusters start faster with fewer slots. Another process would have all. */
export function withFewSlots(files: readonly SourceFile[]): string[] {
  const starting = withImporters([...STARTERS, "node:worker_threads"], files);
  const tests = files.map((file) => file.path).filter((file) => file.endsWith(".test.ts"));
  return tests.filter((file) => !starting.has(file) && !NEEDS_ALL_SLOTS.test(file));
}

export function startingOrSkipping(files: readonly SourceFile[]): Set<string> {
  const skipping = files.filter(({ text }) => SKIPS.test(text) && SKIPS.test(codeOnly(text)));
  return withImporters([...STARTERS, ...skipping.map((file) => file.path)], files);
}

function withImporters(modules: readonly string[], files: readonly SourceFile[]): Set<string> {
  const imports = files.map((file) => ({ file: file.path, targets: importsOf(file).map(({ target }) => target) }));
  const found = new Set(modules);
  // Iterating over a set also visits the members that are added meanwhile.
  for (const member of found) for (const { file, targets } of imports) if (targets.includes(member)) found.add(file);
  return found;
}
