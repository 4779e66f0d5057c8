// Finds the functions and branches that this process has not executed, by V8's block coverage.
import { readFileSync } from "node:fs";
import type { Profiler } from "node:inspector";
import { Session } from "node:inspector/promises";
import { SourceMap, type SourceMapPayload, type SourceMapping } from "node:module";
import { transform } from "../mutants/transform.ts";

const DIST = new URL("../../../", import.meta.url).href;
/** What transform.ts puts before a planted bug. */
const SWITCH = /holdfastDisabledRules\?\.has\("[^"]*"\)\)?\s*$/;
const SWITCH_CHARS_MAX = 80;
/** V8 counts the braces after a `return`, and the defaults that indexed access needs for its type. */
const NO_BRANCH = /^[\s;})]*$|^\?[?.]/;

export interface Gap {
  /** A callback without a name counts as a branch of the function that has it. */
  readonly kind: "function" | "branch";
  /** Of the innermost function that has one. */
  readonly name: string;
  /** Counts from 0. */
  readonly line: number;
  readonly code: string;
}

const session = new Session();

/** Call it before any file of the program is imported. */
export async function startCoverage(): Promise<void> {
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
}

/** The gaps of each loaded file, by the path of its source and with the lines of that. */
export async function takeGaps(): Promise<Map<string, Gap[]>> {
  const { result } = await session.post("Profiler.takePreciseCoverage");
  const found = new Map<string, Gap[]>();
  for (const { url, functions } of result) {
    if (!url.startsWith(DIST) || !url.endsWith(".js")) continue;
    const file = url.slice(DIST.length).replace(/\.js$/, ".ts");
    const compiled = readFileSync(new URL(url), "utf8");
    const map = new SourceMap(JSON.parse(readFileSync(new URL(`${url}.map`), "utf8")) as SourceMapPayload);
    const inSource = (gap: Gap): Gap => ({
      ...gap,
      line: (map.findEntry(gap.line, Infinity) as SourceMapping).originalLine,
    });
    found.set(file, gapsIn(transform(file, compiled) ?? compiled, functions).map(inSource));
  }
  return found;
}

/** The outermost ranges that were not executed, without planted bugs. */
export function gapsIn(text: string, functions: readonly Profiler.FunctionCoverage[]): Gap[] {
  const missed = functions.flatMap(({ ranges }) => ranges).filter(({ count }) => count === 0);
  const named = functions.filter(({ functionName }) => functionName !== "");
  const gaps: Gap[] = [];
  for (const range of missed.toSorted((a, b) => a.startOffset - b.startOffset)) {
    if (missed.some((other) => isInside(range, other) && !isInside(other, range))) continue;
    const code = text.slice(range.startOffset, range.endOffset).trimStart();
    const before = text.slice(0, range.endOffset - code.length);
    if (NO_BRANCH.test(code) || SWITCH.test(before.slice(-SWITCH_CHARS_MAX))) continue;
    // V8 lists outer functions first, and the whole function as the first of its ranges.
    const owner = named.findLast(({ ranges }) => isInside(range, ranges[0]!));
    gaps.push({
      kind: owner?.ranges[0] === range ? "function" : "branch",
      name: owner?.functionName ?? "",
      line: before.split("\n").length - 1,
      code: code.replaceAll(/\s+/g, " "),
    });
  }
  return gaps;
}

function isInside(inner: Profiler.CoverageRange, outer: Profiler.CoverageRange): boolean {
  return inner.startOffset >= outer.startOffset && inner.endOffset <= outer.endOffset;
}
