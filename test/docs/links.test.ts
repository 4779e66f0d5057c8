// Every relative link of the documentation resolves, and the manual's index lists every page.
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { anchorsOf, linksOf, type Page } from "./markdown.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const INDEX = "docs/README.md";
/** Folders that are not in the repository. */
const SKIPPED = new Set(["node_modules", "dist", "data", "coverage", ".git"]);

function readPages(folder = ""): Page[] {
  return fs.readdirSync(path.join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    if (SKIPPED.has(entry.name)) return [];
    const at = path.posix.join(folder, entry.name);
    if (entry.isDirectory()) return readPages(at);
    return at.endsWith(".md") ? [{ path: at, text: fs.readFileSync(path.join(ROOT, at), "utf8") }] : [];
  });
}

/** @returns links to missing files and headings, as `page: link` */
function brokenLinks(pages: readonly Page[]): string[] {
  return pages.flatMap((page) => {
    const broken = linksOf(page).filter((link) => {
      if (/^[a-z]+:/.test(link)) return false; // another host
      const [file = "", anchor] = link.split("#");
      const target = file === "" ? page.path : path.posix.join(path.posix.dirname(page.path), file);
      if (!fs.existsSync(path.join(ROOT, target))) return true;
      if (anchor === undefined) return false;
      const found = pages.find((other) => other.path === target);
      return found === undefined || !anchorsOf(found).has(anchor);
    });
    return broken.map((link) => `${page.path}: ${link}`);
  });
}

test("every link to a file or heading in the repository works", () => {
  const pages = readPages();
  expect(pages.map((page) => page.path)).toEqual(expect.arrayContaining(["README.md", "docs/client.md"]));
  expect(pages.flatMap(linksOf).length).toBeGreaterThan(20);
  expect(brokenLinks(pages)).toEqual([]);
});

test("the index links to every page of the manual", () => {
  const manual = readPages("docs");
  const linked = manual.filter((page) => page.path === INDEX).flatMap(linksOf);
  const others = manual.filter((page) => page.path !== INDEX).map((page) => path.posix.relative("docs", page.path));
  expect(linked).toEqual(expect.arrayContaining(others));
});

test("a missing file, heading or picture is found", () => {
  const text = `# One \`two\`, three!
[good](#one-two-three) [good](../README.md) [good](https://example.org/nowhere)
[bad](#two) [bad](nowhere.md) [bad](../README.md#nowhere) <img src="nowhere.png">`;
  const pages = [
    { path: "docs/client.md", text },
    { path: "README.md", text: "# Holdfast" },
  ];
  expect(brokenLinks(pages)).toEqual(
    ["#two", "nowhere.md", "../README.md#nowhere", "nowhere.png"].map((link) => `docs/client.md: ${link}`),
  );
});
