// Generates the reference of the API with TypeDoc, from the built declarations.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { PACKAGES } from "../../clients/packages.ts";
import { headingsOf } from "../markdown.ts";
import { ROOT } from "../terminal.ts";

const TOOLS = path.join(PACKAGES, "..", "reference");
const TYPEDOC = path.join(TOOLS, "node_modules", "typedoc", "bin", "typedoc");
export const HAS_TYPEDOC = fs.existsSync(TYPEDOC);

/** Every other entry point is an adapter. */
const PAGE_OF: Readonly<Record<string, string>> = { ".": "client", "./embedded": "embedded", "./testing": "testing" };

const GUIDE = " The methods of `kv` are in {@link KvClient}, and most of a collection in {@link TenantRecords}.";

interface Manifest {
  readonly exports: Readonly<Record<string, { readonly import?: { readonly types: string } }>>;
}

/** By page, the declaration file of each of its entry points. */
function entryPoints(): Map<string, Record<string, string>> {
  const { exports } = JSON.parse(fs.readFileSync(path.join(ROOT, "package.json"), "utf8")) as Manifest;
  const pages = new Map<string, Record<string, string>>();
  for (const [name, { import: files }] of Object.entries(exports)) {
    const page = PAGE_OF[name] ?? "adapters";
    if (files) pages.set(page, { ...pages.get(page), [`holdfast${name.slice(1)}`]: path.join(ROOT, files.types) });
  }
  return pages;
}

/** TypeDoc makes a page of each module, so this one joins the entry points of a page. */
function moduleOf(page: string, entries: Record<string, string>): string {
  const names = Object.keys(entries).map((name) => `\`${name}\``);
  const files = Object.values(entries).map((file) => JSON.stringify(file.replace(/\.d\.ts$/, ".js")));
  const header = `/**\n * All exports of ${names.join(", ")}.${page === "client" ? GUIDE : ""}\n * @module ${page}\n */`;
  return [header, ...files.map((file) => `export * from ${file};`)].join("\n");
}

/** Sections that only repeat a signature. They would be half of a page. */
const REPETITIONS = [
  /^#+ (?:Returns|Implementation of|Inherited from|Overrides)\n\n.+\n(?:\n(?=#|\*\*\*)|(?![^]))/gm,
  /^#+ Parameters\n\n\| Parameter \| Type \|\n(?:\|.*\n)+\n?/gm,
];

function withoutRepetitions(page: string): string {
  return REPETITIONS.reduce((text, section) => text.replace(section, ""), page);
}

/** Begins the page with links to its entries. */
function withContents(page: string): string {
  const sections = new Map<string, string[]>();
  let links: string[] = [];
  for (const [anchor, { level, title }] of headingsOf(page)) {
    if (level === 2) sections.set(title, (links = []));
    if (level === 3) links.push(`[${title}](#${anchor})`);
  }
  const filled = [...sections].filter(([, entries]) => entries.length > 0);
  const lines = filled.map(([title, entries]) => `- **${title}:** ${entries.join(", ")}\n`);
  return lines.length < 2 ? page : page.replace(/^(?=## )/m, `${lines.join("")}\n`);
}

/** @returns the text of each page, by its name */
export function apiPages(): Record<string, string> {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-reference-"));
  try {
    const pages = entryPoints();
    const files = [...pages.keys()].map((page) => path.join(folder, `${page}.d.mts`));
    for (const [page, entries] of pages) fs.writeFileSync(path.join(folder, `${page}.d.mts`), moduleOf(page, entries));
    const tsconfig = path.join(folder, "tsconfig.json");
    const compilerOptions = { typeRoots: [path.join(ROOT, "node_modules", "@types")] };
    const project = { extends: path.join(ROOT, "tsconfig.json"), compilerOptions, include: files };
    fs.writeFileSync(tsconfig, JSON.stringify(project));
    const out = path.join(folder, "out");
    const options = ["--options", path.join(ROOT, "test", "docs", "reference", "typedoc.json"), "--tsconfig", tsconfig];
    execFileSync(process.execPath, [TYPEDOC, ...options, "--out", out, ...files], { cwd: TOOLS, encoding: "utf8" });
    const names = fs.readdirSync(out).filter((name) => name !== "README.md");
    const read = (name: string): string => withoutRepetitions(fs.readFileSync(path.join(out, name), "utf8"));
    return Object.fromEntries(names.map((name) => [path.basename(name, ".md"), withContents(read(name))]));
  } finally {
    fs.rmSync(folder, { recursive: true, force: true });
  }
}
