// Judges two runs of the program: what did the earlier build answer that the later one does not?
import { jsonTextOf } from "../../shared/json.ts";
import type { Json, Report } from "./program/answers.ts";

export interface Difference {
  readonly answer: string;
  /** Such as `.body.code: "LOCKED" became "TIMEOUT"` */
  readonly changes: readonly string[];
}

/** Leaves out answers that needed something new, such as a route that the earlier build lacks. */
export function differencesOf(earlier: Report, later: Report): Difference[] {
  const added = new Set(later.offered.filter((feature) => !has(earlier, feature)));
  const removed = earlier.offered.filter((feature) => !has(later, feature));
  const changed = Object.entries(earlier.answers)
    .filter(([answer]) => !later.answers[answer]?.uses.some((feature) => added.has(feature)))
    .map(([answer, { value }]) => ({ answer, changes: changesOf(value, later.answers[answer]?.value, "") }))
    .filter(({ changes }) => changes.length > 0);
  return [...removed.map((answer) => ({ answer, changes: ["is gone"] })), ...changed];
}

function has({ offered, fields = [] }: Report, feature: string): boolean {
  return offered.includes(feature) || fields.includes(feature);
}

/** An object may gain fields. An array may not gain items. */
function changesOf(before: Json | undefined, after: Json | undefined, at: string): string[] {
  if (Array.isArray(before) && Array.isArray(after) && before.length === after.length)
    return before.flatMap((item, index) => changesOf(item, after[index], `${at}[${index}]`));
  if (isObject(before) && isObject(after))
    return Object.entries(before).flatMap(([name, field]) => changesOf(field, after[name], `${at}.${name}`));
  return before === after ? [] : [`${at}: ${JSON.stringify(before)} became ${jsonTextOf(after) ?? "absent"}`];
}

function isObject(value: Json | undefined): value is Record<string, Json> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * For the answers of program/network/: how many more round trips each takes than with the best
 * earlier build, or that it fails where one has succeeded.
 */
export function lossesOf(earlier: readonly Report[], later: Report): Record<string, number | "fails"> {
  const losses: Record<string, number | "fails"> = {};
  for (const [answer, { value }] of Object.entries(later.answers)) {
    const [cost, best] = [costOf(value), Math.min(...earlier.map(({ answers }) => costOf(answers[answer]?.value)))];
    if (cost > best) losses[answer] = cost === Infinity ? "fails" : cost - best;
  }
  return losses;
}

function costOf(value: Json | undefined): number {
  if (typeof value === "number") return value;
  return value === true ? 0 : Infinity;
}

/** What the build offers, and the program has not used. */
export function uncovered({ offered, answers }: Report): string[] {
  const used = new Set(Object.values(answers).flatMap(({ uses }) => uses));
  return offered.filter((feature) => !used.has(feature));
}
