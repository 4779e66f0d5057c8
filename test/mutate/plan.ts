// Turns the arguments of `npm run mutate` into the lines to mutate, and the tests to run.
//
// A file's tests are those of its row in test/README.md that start no process, and a slow one only
// if it has the file's name or imports it. Another process would run dist/, which has no mutants,
// and each survivor costs a run of all tests that reach it.
import { readFileSync, statSync } from "node:fs";
import path from "node:path";
import { rowOf } from "../support/runner/folders.ts";
import { startingOrSkipping } from "../support/runner/suites.ts";
import { importsOf, type SourceFile } from "../support/source-text.ts";

export interface Plan {
  /** `file` or `file:from-to`. All paths are from the root of the repository. */
  readonly targets: readonly string[];
  readonly files: readonly string[];
  /** In the order in which they run. */
  readonly tests: readonly string[];
}

/**
 * @param sources The files of test/
 * @throws for an argument that selects no source, or no test
 */
export function planOf(args: readonly string[], root: string, sources: readonly SourceFile[]): Plan {
  if (args.length === 0) throw new Error("name at least one source file");
  const targets = args.map((arg) => targetOf(arg, root));
  const files = [...new Set(targets.map(({ file }) => file))];
  const starting = startingOrSkipping(sources);
  const candidates = sources.filter((test) => test.path.endsWith(".test.ts") && !starting.has(test.path));
  const tests = [...new Set(files.flatMap((file) => nearestTests(file, candidates)))];
  // A mutant's run ends at its first failure, so the likely ones come first, and the slow ones last.
  const rankOf = (test: string): number => (files.some((file) => isOwnTest(test, file)) ? 0 : isSlow(test) ? 2 : 1);
  return {
    targets: targets.map(({ file, lines }) => file + lines),
    files,
    tests: tests.toSorted((one, other) => rankOf(one) - rankOf(other)),
  };
}

function targetOf(arg: string, root: string): { readonly file: string; readonly lines: string } {
  const [, name, from, to = from] = /^([^:]+)(?::(\d+)(?:-(\d+))?)?$/.exec(arg) ?? [];
  if (name === undefined) throw new Error(`${arg} is neither <file> nor <file>:<from>-<to>`);
  const absolute = path.resolve(root, name);
  const file = path.relative(root, absolute);
  if (!statSync(absolute, { throwIfNoEntry: false })?.isFile()) throw new Error(`${name} is not a file`);
  if (!file.endsWith(".ts") || !rowOf(file)) throw new Error(`${name} is not a TypeScript file of a source folder`);
  if (from === undefined) return { file, lines: "" };
  const [first, last] = [Number(from), Number(to)];
  const count = readFileSync(absolute, "utf8").trimEnd().split("\n").length;
  if (first < 1 || last < first || last > count) throw new Error(`${arg} is not a range within lines 1-${count}`);
  return { file, lines: `:${first}-${last}` };
}

function nearestTests(file: string, candidates: readonly SourceFile[]): string[] {
  const tests = candidates
    .filter((test) => rowOf(file)?.filters.some((filter) => test.path.includes(filter)))
    .filter((test) => !isSlow(test.path) || isOwnTest(test.path, file) || imports(test, file))
    .map((test) => test.path);
  if (tests.length === 0) throw new Error(`${file} has no nearest test that is quick and starts no process`);
  return tests;
}

function isOwnTest(test: string, file: string): boolean {
  return test.startsWith(`test/${file.replace(/ts$/, "")}`);
}

function imports(test: SourceFile, file: string): boolean {
  return importsOf(test).some(({ target }) => target === file);
}

function isSlow(test: string): boolean {
  return test.endsWith(".slow.test.ts");
}
