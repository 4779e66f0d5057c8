// A small Markdown reader for these tests. It finds code blocks, headings, links and images.

export interface Page {
  /** Relative to the top of the repository, with slashes. */
  readonly path: string;
  readonly text: string;
}

export interface CodeBlock {
  /** The word after the opening fence, or an empty string. */
  readonly language: string;
  readonly text: string;
  /** The line number of the opening fence, from 1. */
  readonly line: number;
}

const FENCED = /^ *```([^\n]*)\n(.*?)^ *```$/gms;

export function codeBlocks({ text }: Page): CodeBlock[] {
  return [...text.matchAll(FENCED)].map(({ 1: language = "", 2: code = "", index }) => ({
    language,
    text: code,
    line: text.slice(0, index).split("\n").length,
  }));
}

/** Targets of all links and images, written as Markdown or as HTML. */
export function linksOf({ text }: Page): string[] {
  const prose = text.replace(FENCED, "").replace(/`[^`\n]*`/g, "");
  const markdown = [...prose.matchAll(/\]\(([^\s)]+)\)/g)];
  const html = [...prose.matchAll(/\b(?:href|src|srcset)="([^"]*)"/g)];
  return [...markdown, ...html].map(([, target = ""]) => target);
}

/** The targets of links with `#`: explicit anchors, and those of headings. */
export function anchorsOf({ text }: Page): Set<string> {
  return new Set([...(text.match(/(?<=<a id=")[^"]+/g) ?? []), ...headingsOf(text).keys()]);
}

interface Heading {
  readonly level: number;
  readonly title: string;
}

/** By the anchor that GitHub makes from each. It numbers those of repeated headings. */
export function headingsOf(text: string): Map<string, Heading> {
  const anchors = new Map<string, Heading>();
  for (const [, marks = "", title = ""] of text.replace(FENCED, "").matchAll(/^(#{1,6}) +(.+)$/gm)) {
    const name = title
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, "")
      .replaceAll(" ", "-");
    let anchor = name;
    for (let count = 1; anchors.has(anchor); count++) anchor = `${name}-${count}`;
    anchors.set(anchor, { level: marks.length, title });
  }
  return anchors;
}

/** The text under a heading of the second level, with its subsections. */
export function sectionOf(text: string, anchor: string): string {
  const section = text.split(/^(?=## )/m).find((part) => [...headingsOf(part).keys()][0] === anchor);
  if (section === undefined) throw new Error(`there is no section ${anchor}`);
  return section;
}
