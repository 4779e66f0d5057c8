// Writes the result of a test run into the table of docs/guarantees.md, for `--record`.
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";

/** From the root of the project, where npm runs its scripts. */
const PAGE = "docs/guarantees.md";

/** A run that found nothing wrong. */
export interface CleanRun {
  /** The first cell of its row. */
  readonly test: "Simulation" | "Chaos";
  /** What clients did, and what was done to the cluster. */
  readonly judged: string;
}

export function recordResult(run: CleanRun): void {
  const commit = execFileSync("git", ["rev-parse", "--short", "HEAD"], { encoding: "utf8" }).trim();
  const date = new Date().toISOString().slice(0, 10);
  const text = readFileSync(PAGE, "utf8");
  writeFileSync(PAGE, withRow(text, run, commit, date));
}

/** The page with another row for this test. */
export function withRow(page: string, { test, judged }: CleanRun, commit: string, date: string): string {
  const row = `| ${test} | ${commit} | ${date} | ${judged} | none |`;
  const lines = page.split("\n");
  const at = lines.findIndex((line) => line.startsWith(`| ${test} |`));
  if (at < 0) throw new Error(`${PAGE} has no row "${test}"`);
  return lines.with(at, row).join("\n");
}

/** 2100000 as `2,100,000`. */
export function grouped(count: number): string {
  return count.toLocaleString("en-US");
}
