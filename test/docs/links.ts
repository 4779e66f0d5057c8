// Finds the broken links in the pages below a root: the repository, or an unpacked package.
import fs from "node:fs";
import path from "node:path";
import { anchorsOf, linksOf, type Page } from "./markdown.ts";

/** Folders without pages of our own. */
const SKIPPED = new Set(["node_modules", "dist", "data", "coverage", ".git"]);

export function readPages(root: string, folder = ""): Page[] {
  return fs.readdirSync(path.join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    if (SKIPPED.has(entry.name)) return [];
    const at = path.posix.join(folder, entry.name);
    if (entry.isDirectory()) return readPages(root, at);
    return at.endsWith(".md") ? [{ path: at, text: fs.readFileSync(path.join(root, at), "utf8") }] : [];
  });
}

/** @returns links to missing files and headings, as `page: link` */
export function brokenLinks(root: string, pages: readonly Page[]): string[] {
  return pages.flatMap((page) => {
    const broken = linksOf(page).filter((link) => {
      if (/^[a-z]+:/.test(link)) return false; // another host
      const [file = "", anchor] = link.split("#");
      const target = file === "" ? page.path : path.posix.join(path.posix.dirname(page.path), file);
      if (!fs.existsSync(path.join(root, target))) return true;
      if (anchor === undefined) return false;
      const found = pages.find((other) => other.path === target);
      return found === undefined || !anchorsOf(found).has(anchor);
    });
    return broken.map((link) => `${page.path}: ${link}`);
  });
}
