// Commands for the tables of storage nodes: verify and compact.

import type { VerifiedNode } from "../../../shared/protocol/repair-messages.ts";
import type { CommandSpec, Reply, ShellContext } from "../command.ts";
import type { CompactedDirectory, DirectoryProgress, Salvage } from "../directory-results.ts";
import { throwIfCancelled } from "../failure.ts";
import { required, withoutId } from "../parse.ts";
import { countOf, escaped, sizeText, type Style } from "../text.ts";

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
  options: [{ name: "salvage", help: "copy what is intact out of a damaged table" }],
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
    return { lines: [], json: { status: "ok", nodes } };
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

function salvageLines({ kept, lost, doubtfulSlots, isOldCopy }: Salvage, style: Style): string[] {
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
  const next = isOldCopy
    ? "This node now counts as an old copy: start it, and the others refill it."
    : "To get lost keys from a backup: ./runtime restore <folder> --at <time> --if-absent";
  return [
    ...(losses.length === 0 ? ["No key is lost."] : losses.map((line) => style.yellow(line))),
    ...all.map((line) => `  ${escaped(line)}`),
    `The damaged file stays as ${escaped(kept)}.`,
    ...(isOldCopy || losses.length > 0 ? [next] : []),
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
