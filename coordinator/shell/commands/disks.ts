// Commands for the tables of storage nodes: verify and compact.

import type { VerifiedNode } from "../../../shared/protocol/answers/repair.ts";
import { shellWord } from "../../../shared/text.ts";
import type { CommandSpec, Reply, ShellContext } from "../command.ts";
import type { CompactedDirectory, DirectoryProgress, Salvage, SalvagedLog } from "../directory-results.ts";
import { throwIfCancelled } from "../failure.ts";
import { required, withoutId } from "../parse.ts";
import { countOf, escaped, sizeText, type Style } from "../text.ts";

const OLD_COPY_LINES = [
  "This node now counts as an old copy: start it, and the others refill it.",
  'If they are damaged, too, see "A damaged log" in docs/failures.md.',
  'With only two copies, first read "Stale copies" there.',
];

export const VERIFY: CommandSpec = {
  name: "verify",
  group: "cluster",
  args: [{ name: "directory", kind: "file", optional: true }],
  help: "check the data on disk for damage",
  details: [
    "Scrubs all nodes now, or the directory of a stopped node or closed store.",
    "Exit status: 0 intact, 1 damaged, 3 not everything could be checked.",
  ],
  examples: ["verify", "verify ./data --json"],
  run: async (context, args) => {
    const directory = args.words["directory"];
    if (directory !== undefined) {
      const nodes = await context.files.verify(directory, directoryProgress(context));
      return verdict(nodes, { status: "ok", nodes }, context.style);
    }
    const answer = await context.call<"verify">({ op: "verify" }, ({ slotsChecked, slotsTotal }) =>
      context.progress(`verifying all nodes: ${percentText(slotsChecked / slotsTotal)}`),
    );
    return verdict(answer.nodes ?? [], withoutId(answer), context.style);
  },
};

export const COMPACT: CommandSpec = {
  name: "compact",
  group: "cluster",
  args: [{ name: "directory", kind: "file" }],
  options: [{ name: "salvage", help: "copy what is intact out of damaged files" }],
  help: "give unused disk space back",
  details: ["For a stopped node or a closed store. It needs space for a copy of the data."],
  examples: ["compact ./data", "compact ./data --salvage"],
  run: async (context, args) => {
    const nodes: CompactedDirectory[] = [];
    const salvage = args.options["salvage"] !== undefined;
    for await (const node of context.files.compact(required(args, "directory"), salvage, directoryProgress(context))) {
      nodes.push(node);
      context.print(compactedLines(node, context.style));
    }
    const lossy = nodes.find((node) => node.salvage && !node.salvage.isOldCopy && hasLoss(node.salvage));
    return { lines: lossy ? adviceAfterLoss(lossy) : [], json: { status: "ok", nodes } };
  },
};

function directoryProgress(context: ShellContext): DirectoryProgress {
  return (directory, step, done) => {
    throwIfCancelled(context);
    context.progress(`${step} ${escaped(directory)}: ${percentText(done)}`);
  };
}

function percentText(share: number): string {
  return `${Math.floor(100 * share)} %`;
}

function verdict(
  nodes: readonly (VerifiedNode & { readonly directory?: string })[],
  json: object,
  style: Style,
): Reply {
  const lines = nodes.flatMap(({ id, directory, result, damage, problem }) => {
    const name = escaped(directory ?? id);
    if (result === "intact") return [`${name}: intact`];
    if (result === "unchecked") return [style.yellow(`${name}: not checked, because ${problem}`)];
    return [
      style.red(`${name}: damaged: ${escaped(damage ?? "")}`),
      ...(problem === undefined ? [] : [escaped(problem)]),
    ];
  });
  const has = (wanted: VerifiedNode["result"]): boolean => nodes.some(({ result }) => result === wanted);
  return { lines, json, status: has("damaged") ? 1 : has("unchecked") ? 3 : 0 };
}

function compactedLines(
  { directory, bytesBefore, bytesAfter, tombstones, salvage }: CompactedDirectory,
  style: Style,
): string[] {
  const sizes = `${escaped(directory)}: ${sizeText(bytesBefore)} -> ${sizeText(bytesAfter)}`;
  if (salvage) return [`${sizes}, salvaged`, ...salvageLines(salvage, style)];
  const notes = [
    ...(bytesAfter > bytesBefore ? ["The table has grown, because it now has the writes of the log, too."] : []),
    ...(tombstones > 0
      ? [`It has ${countOf(tombstones, "tombstone")}. A running store purges them within 25 minutes.`]
      : []),
  ];
  return [sizes, ...notes.map((note) => style.dim(note))];
}

function hasLoss({ lost, doubtfulSlots, log }: Salvage): boolean {
  return log !== undefined || doubtfulSlots.length > 0 || lost.some(({ keys, unnamed }) => keys.length + unnamed > 0);
}

/**
 * Never `--if-absent`: that brings back the keys that a lost transaction has created, and not those
 * that it has changed. A whole restore drops the writes after its mark, so a backup comes first.
 */
function adviceAfterLoss({ directory }: CompactedDirectory): string[] {
  const store = /^(.+)[/\\]up[/\\][^/\\]+$/.exec(directory)?.[1];
  const start =
    store === undefined
      ? ["1. Keep your applications stopped, and start this node."]
      : [
          "1. Keep your applications stopped, and serve the store:",
          `     ./runtime up ${escaped(shellWord(store))} --detach`,
        ];
  return [
    "",
    ...start,
    "2. Save what is left, apart from your other backups:",
    "     ./runtime backup <new-folder>",
    "3. Keep this state. Or go back to before the damage, and lose later writes:",
    "     ./runtime restore <folder> --at <time> --dry-run",
    "     ./runtime restore <folder> --at <time>",
    "4. In both cases, repair each collection:",
    "     ./runtime records <name> repair",
    ...(store === undefined ? [] : ["5. If your application uses open(), stop serving it:", "     ./runtime down"]),
  ];
}

function salvageLines(salvage: Salvage, style: Style): string[] {
  const { kept, lost, doubtfulSlots, isOldCopy, log } = salvage;
  const total = lost.reduce((sum, { keys, unnamed }) => sum + keys.length + unnamed, 0);
  const named = lost.flatMap(({ keys }) => keys.map((key) => JSON.stringify(key)));
  const unnamed = lost.flatMap(({ slot, unnamed: count, near }) =>
    count === 0
      ? []
      : [
          `${countOf(count, "unnamed key")} of slot ${slot}${near === undefined ? "" : `, near ${JSON.stringify(near)}`}`,
        ],
  );
  const all = [...named, ...unnamed];
  const slots = countOf(doubtfulSlots.length, "slot");
  const losses = [
    ...(doubtfulSlots.length === 0
      ? []
      : [`Lost: an unknown number of writes in ${slots}: ${rangesText(doubtfulSlots)}.`]),
    ...(total === 0 ? [] : [`Lost: ${countOf(total, "key")}. The damage may have changed a name.`]),
  ];
  return [
    ...(hasLoss(salvage) ? losses.map((line) => style.yellow(line)) : ["No key is lost."]),
    ...all.map((line) => `  ${escaped(line)}`),
    ...(log ? logLines(log, style) : []),
    `The old table stays as ${escaped(kept)}.`,
    ...(isOldCopy ? OLD_COPY_LINES : []),
  ];
}

function logLines({ kept, ranges, keys, overwritten }: SalvagedLog, style: Style): string[] {
  const gaps = ranges.map(({ records, after, before }) => {
    const [from, to] = [after ? `version ${after}` : "its start", before ? `version ${before}` : "its end"];
    return `Lost: ${before ? "" : "at least "}${countOf(records, "record")} of the log, between ${from} and ${to}.`;
  });
  const listed = (title: string, names: readonly string[]): string[] =>
    names.length === 0 ? [] : [title, ...names.map((key) => `  ${escaped(JSON.stringify(key))}`)];
  return [
    ...gaps.map((line) => style.yellow(line)),
    ...listed("These keys may have lost their latest write:", keys),
    ...listed("These keys have lost a write, but have a later one:", overwritten),
    "Keys whose names cannot be read are not listed. Deleted ones may be back.",
    style.yellow("Later writes may depend on the lost ones, and a transaction may be incomplete."),
    "Run `tokens`, because a revoked one may be valid again.",
    `The old log and this report stay in ${escaped(kept)}.`,
  ];
}

/** Such as `3, 7-9`. */
function rangesText(numbers: readonly number[]): string {
  const ranges: [first: number, last: number][] = [];
  for (const number of numbers.toSorted((a, b) => a - b)) {
    const range = ranges.at(-1);
    if (range && number <= range[1] + 1) range[1] = number;
    else ranges.push([number, number]);
  }
  return ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(", ");
}
