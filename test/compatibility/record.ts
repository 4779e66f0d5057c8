// The answers of the previous release, as a file, so that an ordinary run does not compute them.
// Each feature and each answer has a line, so a diff shows what a change of the program has added.
import { readFileSync } from "node:fs";
import path from "node:path";
import type { Json, Report } from "./program/answers.ts";

export const RECORD_FILE = path.join(import.meta.dirname, "record.ndjson");
/** Several, so that a round trip which one release has added does not become the standard. */
export const NETWORK_RELEASES = ["538131d1", "6cfb7d0c", "15c50c19", "180935a8", "c56ad686", "7a17ca19"];

/** With the answers to program/network/. */
export function networkRecordFile(release: string): string {
  return path.join(import.meta.dirname, `network-${release}.ndjson`);
}

/** What has written a record. */
export interface Origin {
  readonly release: string;
  /** The hash of its sources. */
  readonly program: string;
}

type Line = [kind: "offers" | "has", feature: string] | [kind: "answers", name: string, value: Json];

/** It leaves out what each answer uses, because a comparison needs that only of the later build. */
export function recordOf(origin: Origin, { offered, fields = [], answers }: Report): string {
  const lines = [
    ...offered.toSorted().map((feature): Line => ["offers", feature]),
    ...fields.toSorted().map((feature): Line => ["has", feature]),
    ...Object.entries(answers).map(([name, { value }]): Line => ["answers", name, value]),
  ];
  return [origin, ...lines].map((line) => `${JSON.stringify(line)}\n`).join("");
}

/** @throws Error if another release or another program has written it */
export function readRecord(origin: Origin, text = readFileSync(RECORD_FILE, "utf8")): Report {
  const [found, ...lines] = text
    .trim()
    .split("\n")
    .map((line): unknown => JSON.parse(line)) as [Origin, ...Line[]];
  const changed = (["release", "program"] as const).find((name) => found[name] !== origin[name]);
  if (changed !== undefined)
    throw new Error(
      `the ${changed} has changed since its answers were recorded. Run: npm run test:long -- compatibility/release --update`,
    );
  const features = (wanted: Line[0]): string[] => lines.filter(([kind]) => kind === wanted).map(([, name]) => name);
  const answers = lines.filter((line) => line[0] === "answers");
  return {
    offered: features("offers"),
    fields: features("has"),
    answers: Object.fromEntries(answers.map(([, name, value]) => [name, { value, uses: [] }])),
  };
}
