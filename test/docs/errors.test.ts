// Compares the manual's codes of errors and warnings with those of the source.
import fs from "node:fs";
import { expect, test } from "vitest";
import { ERRORS } from "../../shared/errors.ts";
import { withoutComments } from "../support/source-text.ts";
import { readSources } from "./sources.ts";

const PAGE = fs.readFileSync(new URL("../../docs/errors.md", import.meta.url), "utf8");

/** The text from a heading to the next one of the same or a higher level. */
function section(heading: string): string {
  const [, rest = ""] = PAGE.split(`\n${heading}\n`);
  const level = heading.indexOf(" ");
  return rest.split(new RegExp(`^#{1,${level}} `, "m"))[0] ?? "";
}

const codesIn = (text: string): string[] => text.match(/(?<=`)[A-Z][A-Z_]+(?=`)/g) ?? [];

test("the manual lists every error code once, and no other", () => {
  expect(codesIn(section("## Error codes")).toSorted()).toEqual(Object.keys(ERRORS).toSorted());
});

test("the manual says which codes have an unknown outcome", () => {
  const unknown = Object.entries(ERRORS).filter(([, { outcome }]) => outcome === "unknown");
  expect(codesIn(section("### The outcome is unknown")).toSorted()).toEqual(unknown.map(([code]) => code).toSorted());
});

test("the manual gives the right HTTP statuses", () => {
  const stated = [...PAGE.matchAll(/`([A-Z_]+)` \((\d{3})\)/g)].map(([, code, http]) => [code, { http: Number(http) }]);
  expect(stated).not.toEqual([]);
  expect(ERRORS).toMatchObject(Object.fromEntries(stated));
});

/** Any other string of this form counts as a warning's code, whichever function emits it. */
const ENVIRONMENT_VARIABLES = new Set(["HOLDFAST_CONNECT", "HOLDFAST_SECRETS", "HOLDFAST_TOKEN"]);

test("the manual lists every warning code once, and no other", () => {
  const names = readSources().flatMap(({ text }) => withoutComments(text).match(/(?<=")HOLDFAST_\w+(?=")/g) ?? []);
  const emitted = [...new Set(names)].filter((name) => !ENVIRONMENT_VARIABLES.has(name));
  expect(emitted).not.toEqual([]);
  expect(codesIn(section("## Warnings")).toSorted()).toEqual(emitted.toSorted());
});
