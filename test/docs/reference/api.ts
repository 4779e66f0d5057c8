// Generates the reference of the API: puts the entries into the order of outline.ts, and links them.
import assert from "node:assert/strict";
import { headingsOf } from "../markdown.ts";
import { entryOf, hasEntry, membersOf } from "./entries.ts";
import { PAGE_OF, PAGES, RECEIVERS } from "./outline.ts";
import { readModules, type Reflection } from "./typedoc.ts";

type Entries = ReadonlyMap<string, Reflection>;
/** A heading, and the titles of its entries. */
type Section = readonly [string, readonly string[]];

const OUTLINED = new Set(Object.keys(PAGES).flatMap((page) => tasksOf(page).flatMap(([, titles]) => titles)));

/** @returns the text of each page, by its name */
export async function apiPages(): Promise<Record<string, string>> {
  const modules = await readModules();
  const entries = new Map<string, Reflection>();
  const sections = new Map(Object.keys(PAGES).map((page) => [page, tasksOf(page)]));
  for (const { name: module, children = [] } of modules) {
    const others: string[] = [];
    for (const child of children) {
      if (entries.has(child.name)) continue; // a second export, or the namespace of a function
      entries.set(child.name, child);
      for (const [title, method] of methodsOf(child)) entries.set(title, method);
      if (!OUTLINED.has(child.name)) others.push(child.name);
    }
    const page = PAGE_OF[module];
    if (others.length > 0) sections.get(page ?? "adapters")?.push([page ? "Other types" : module, others]);
  }
  return withLinks([...sections].map(([page, parts]) => [page, pageText(page, parts, entries)]));
}

function tasksOf(page: string): Section[] {
  return Object.entries(PAGES[page]!.tasks).map(([task, titles]) => [task, titles.split(" ")]);
}

function methodsOf(type: Reflection): Entries {
  const receiver = RECEIVERS[type.name] ?? type.name.replace(/^./, (letter) => letter.toLowerCase());
  const titleOf = ({ name }: Reflection): string =>
    name === "constructor" ? `new ${type.name}` : `${receiver}.${name}`;
  const methods = membersOf(type).filter(hasEntry);
  return new Map(methods.map((method) => [titleOf(method), method]));
}

function pageText(page: string, sections: readonly Section[], entries: Entries): string {
  const contents = sections.map(([task, titles]) => {
    const calls = titles.filter((title) => entries.get(title)?.signatures);
    return `- **{@link ${task}}**${calls.length > 0 ? `: ${linksTo(calls)}` : ""}`;
  });
  const body = sections.flatMap(([task, titles]) => [
    `## ${task}`,
    ...titles.flatMap((title) => paragraphsOf("###", title, entries)),
  ]);
  return `${[`# API reference: ${page}`, PAGES[page]!.introduction, contents.join("\n"), ...body].join("\n\n")}\n`;
}

function paragraphsOf(marks: string, title: string, entries: Entries): string[] {
  const reflection = entries.get(title);
  assert(reflection, `outline.ts names ${title}, which is not exported or has no doc comment`);
  const paragraphs = entryOf(title, reflection);
  const code = paragraphs.join("\n").match(/```[^]*?```|`[^`]*`/g) ?? [];
  const names = new Set(code.join().match(/\b[A-Z]\w+/g));
  const types = [...names].filter((name) => name !== title && entries.has(name));
  const methods = [...methodsOf(reflection).keys()].filter((method) => !OUTLINED.has(method));
  return [
    `${marks} ${title}`,
    ...paragraphs,
    ...(types.length > 0 ? [`See ${linksTo(types)}.`] : []),
    ...methods.flatMap((method) => paragraphsOf("####", method, entries)),
  ];
}

function linksTo(titles: readonly string[]): string {
  return titles.map((title) => `{@link ${title}}`).join(", ");
}

/** Resolves the links to headings, and links the pages of the manual that comments name. */
function withLinks(pages: readonly (readonly [string, string])[]): Record<string, string> {
  const targets = new Map<string, string>();
  for (const [page, text] of pages)
    for (const [anchor, { title }] of headingsOf(text)) targets.set(title, `${page}.md#${anchor}`);
  const linked = (page: string, text: string): string =>
    text
      .replaceAll(/\{@link (.+?)\}/g, (_, title: string) => `[${title}](${targets.get(title)})`)
      .replaceAll(`](${page}.md#`, "](#")
      .replaceAll(/\bdocs\/([\w/-]+\.md)(#[\w-]+)?/g, "[$1](../$1$2)");
  return Object.fromEntries(pages.map(([page, text]) => [page, linked(page, text)]));
}
