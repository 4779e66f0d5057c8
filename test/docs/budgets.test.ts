// What a new user reads first stays short. To make room, move a rare case to docs/edge-cases.md.
import fs from "node:fs";
import { expect, test } from "vitest";

const README_LINES_MAX = 130;
/** As `wc -w` counts them, so including code and tables. */
const FIRST_PAGES_WORDS_MAX = 5_000;
const FIRST_PAGES = ["install.md", "embedded.md", "client.md", "collections.md", "grow.md"];

const read = (file: string): string => fs.readFileSync(new URL(`../../${file}`, import.meta.url), "utf8").trim();

test(`the README has at most ${README_LINES_MAX} lines`, () => {
  expect(read("README.md").split("\n").length).toBeLessThanOrEqual(README_LINES_MAX);
});

test(`the five pages that the index names first have at most ${FIRST_PAGES_WORDS_MAX} words`, () => {
  expect(read("docs/README.md").match(/(?<=^\d\. \[[^\]]+\]\()[^)]+/gm)).toEqual(FIRST_PAGES);
  const words = FIRST_PAGES.flatMap((page) => read(`docs/${page}`).split(/\s+/));
  expect(words.length).toBeLessThanOrEqual(FIRST_PAGES_WORDS_MAX);
});
