// `npm run simulate -- --unreached`: reports the code that no seed has executed. A clean run says
// nothing about that code, so each gap needs a wider generator, or an entry in reasons.ts.
import type { Gap } from "./coverage.ts";

/** The files whose functions count. */
const FUNCTIONS = /^(?:coordinator|storage-node)\/core\//;
/** The files whose branches count, too: the election, transactions and reads. */
const BRANCHES = [
  /^coordinator\/core\/(?:election|transactions|scan)\//,
  /^coordinator\/core\/sequencer\/(?:.*read.*|replica-io|large-value)\.ts$/,
  /^storage-node\/core\/(?:voter|direct-reads|open-journals)\.ts$/,
  /^shared\/(?:model\/voter|client\/requests\/reads\/quorum-read)\.ts$/,
];
const CODE_CHARS_MAX = 74;

export interface Reason {
  readonly why: string;
  /** By file or folder: "all", or the functions that are not called or have such branches. */
  readonly where: Readonly<Record<string, "all" | readonly string[]>>;
}

/** Counts the gaps of each reason, and then shows those that have none. */
export function reportOf(gapsByFile: ReadonlyMap<string, readonly Gap[]>, reasons: readonly Reason[]): string {
  const gaps = [...gapsByFile]
    .toSorted(([one], [other]) => one.localeCompare(other))
    .flatMap(([file, all]) => all.map((gap) => ({ ...gap, file, reason: reasonFor(file, gap, reasons) })))
    .filter(({ file, kind }) => (kind === "function" && FUNCTIONS.test(file)) || BRANCHES.some((it) => it.test(file)));
  const functions = gaps.filter(({ kind }) => kind === "function").length;
  const unlisted = gaps.filter(({ reason }) => reason === undefined);
  return [
    `Never reached: ${functions} functions and ${gaps.length - functions} branches`,
    ...reasons.map((reason) => row(gaps.filter((gap) => gap.reason === reason).length, reason.why)),
    row(unlisted.length, "have no reason in test/simulation/reach/reasons.ts"),
    ...unlisted.map(({ file, line, name, kind, code }) => {
      const place = `${file}:${line + 1} ${name}`;
      return kind === "function" ? place : `${place}\n    ${code.slice(0, CODE_CHARS_MAX)}`;
    }),
  ].join("\n");
}

function row(count: number, text: string): string {
  return `${String(count).padStart(5)}  ${text}`;
}

function reasonFor(file: string, { name }: Gap, reasons: readonly Reason[]): Reason | undefined {
  return reasons.find(({ where }) =>
    Object.entries(where).some(([path, names]) => file.startsWith(path) && (names === "all" || names.includes(name))),
  );
}
