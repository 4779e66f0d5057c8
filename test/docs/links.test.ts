// Every relative link of the documentation resolves, and the manual's index lists every page.
import path from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { brokenLinks, readPages } from "./links.ts";
import { headingsOf, linksOf } from "./markdown.ts";
import { readSources } from "./sources.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const INDEX = "docs/README.md";

test("every link to a file or heading in the repository works", () => {
  const pages = readPages(ROOT);
  expect(pages.map((page) => page.path)).toEqual(expect.arrayContaining(["README.md", "docs/client.md"]));
  expect(pages.flatMap(linksOf).length).toBeGreaterThan(20);
  expect(brokenLinks(ROOT, pages)).toEqual([]);
});

test("every page and section that a message or comment cites exists", () => {
  const manual = readPages(ROOT, "docs").flatMap((page) => [
    page.path,
    ...[...headingsOf(page.text).values()].map(({ title }) => `"${title}" in ${page.path}`),
  ]);
  const cited = readSources().flatMap(({ text }) => text.match(/(?:"[^"\n]+" in )?(?<!\/)docs\/[\w/-]+\.md/g) ?? []);
  expect(cited).toContain('"Stale copies" in docs/failures.md');
  expect(cited.filter((citation) => !manual.includes(citation))).toEqual([]);
});

test("the index links to every page of the manual", () => {
  const manual = readPages(ROOT, "docs");
  const linked = manual.filter((page) => page.path === INDEX).flatMap(linksOf);
  const others = manual.filter((page) => page.path !== INDEX).map((page) => path.posix.relative("docs", page.path));
  expect(linked).toEqual(expect.arrayContaining(others));
});

test("the README stays within 130 lines, and leaves the rest to its links", () => {
  const readme = readPages(ROOT).find((page) => page.path === "README.md");
  expect(readme?.text.trimEnd().split("\n").length).toBeLessThanOrEqual(130);
});

test("a missing file, heading or picture is found", () => {
  const text = `# One \`two\`, three!
[good](#one-two-three) [good](../README.md) [good](https://example.org/nowhere)
[bad](#two) [bad](nowhere.md) [bad](../README.md#nowhere) <img src="nowhere.png">`;
  const pages = [
    { path: "docs/client.md", text },
    { path: "README.md", text: "# Holdfast" },
  ];
  expect(brokenLinks(ROOT, pages)).toEqual(
    ["#two", "nowhere.md", "../README.md#nowhere", "nowhere.png"].map((link) => `docs/client.md: ${link}`),
  );
});
