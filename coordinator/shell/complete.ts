// Tab completion, inline argument hints, and "did you mean" suggestions.

import { LEVELS } from "../../shared/protocol/operations.ts";
import {
  type ArgumentKind,
  type ArgumentSpec,
  commandNamed,
  commandNames,
  type CommandSpec,
  familyOf,
  optionText,
  plannable,
  RECORD_ACTIONS,
  usageLine,
} from "./command.ts";

/** Candidates for the last word, and that word as it was typed. This is the format of readline. */
export type Completion = readonly [candidates: string[], word: string];

/**
 * Returns the words that only the cluster knows, such as node ids. None for most kinds.
 * @param previous The word before the typed one.
 */
export type AskCluster = (kind: ArgumentKind, typed: string, previous?: string) => Promise<readonly string[]>;

/** @param line The part to the left of the cursor. */
export async function complete(line: string, commands: readonly CommandSpec[], ask: AskCluster): Promise<Completion> {
  const words = line.trimStart().split(/\s+/);
  const typed = words.pop() ?? "";
  const { command, args } = placeAfter(words, commands);
  const kind = args[0]?.kind;
  const family = words.length === 1 ? familyOf(words[0], commands) : [];
  let candidates: readonly string[] = [];
  if (words.length === 0) candidates = commandNames(commands).filter((name) => /^[a-z]/.test(name));
  else if (family.length > 0) candidates = family.map(({ name }) => name.replace(/.* /, ""));
  else if (command && typed.startsWith("--")) candidates = [...optionsOf(command), "--json"];
  else if (kind === "key" || kind === "prefix" || kind === "stream")
    return [keyCandidates(typed, await ask(kind, typed)), typed];
  else if (kind !== undefined) candidates = wordsOfKind(kind, commands) ?? (await ask(kind, typed, words.at(-1)));
  const matching = candidates.filter((candidate) => candidate.toLowerCase().startsWith(typed.toLowerCase()));
  return [matching.map((candidate) => `${candidate} `), typed];
}

/** The arguments that are still to come, such as `<value> [one|quorum|all]` after `put apple`. */
export function argumentHint(line: string, commands: readonly CommandSpec[]): string {
  const words = line.trim().split(/\s+/);
  const { command, args } = placeAfter(words, commands);
  if (command === undefined) return "";
  const typed = /\s$/.test(line) ? "" : (words.at(-1) ?? "");
  const options = (command.options ?? []).filter((option) => !words.includes(`--${option.name}`));
  if (typed.startsWith("--"))
    return options
      .filter(({ name }) => `--${name}`.startsWith(typed))
      .map(optionText)
      .join(" ");
  return usageLine({ ...command, args, options }).slice(command.name.length + 1);
}

interface Place {
  readonly command: CommandSpec | undefined;
  /** Its arguments that are still to come. */
  readonly args: readonly ArgumentSpec[];
}

function placeAfter(words: readonly string[], commands: readonly CommandSpec[]): Place {
  const length = familyOf(words[0], commands).length > 0 ? 2 : 1;
  const rest = words.slice(length);
  const command = commandNamed(words.slice(0, length).join(" "), commands);
  if (command?.args[0]?.kind === "change" && rest.length > 0) return placeAfter(rest, plannable(commands));
  return { command, args: command?.args.slice(positionOf(command, rest)) ?? [] };
}

function optionsOf({ options = [] }: CommandSpec): readonly string[] {
  return options.map(({ name }) => `--${name}`);
}

/** The index of the next argument after these words. Options and their values do not count. */
function positionOf(command: CommandSpec, words: readonly string[]): number {
  if (command.args[0]?.many) return 0;
  let position = 0;
  for (let index = 0; index < words.length; index++) {
    const word = words[index] as string;
    if (!word.startsWith("--")) position++;
    else if ((command.options ?? []).some(({ name, value }) => value !== undefined && word === `--${name}`)) index++;
  }
  return position;
}

function wordsOfKind(kind: ArgumentKind, commands: readonly CommandSpec[]): readonly string[] | undefined {
  const known: Partial<Readonly<Record<ArgumentKind, readonly string[]>>> = {
    level: LEVELS,
    command: commandNames(commands.map((command) => ({ ...command, aliases: [] }))),
    change: plannable(commands).map(({ name }) => name),
    action: RECORD_ACTIONS,
    version: ["absent"],
    copies: ["1", "2", "3"],
  };
  return known[kind];
}

const PLAIN_KEY = /^(?!--)[^\s"'\\\p{Cc}\p{Cf}]+$/u;
const KEYS_OFFERED_MAX = 100;

/** Keys that share the part up to the next `:` are offered as one, like a folder. */
function keyCandidates(typed: string, keys: readonly string[]): string[] {
  const groups = new Map<string, string[]>();
  for (const key of keys) {
    if (!key.startsWith(typed) || !PLAIN_KEY.test(key)) continue; // others would need quotes
    const colon = key.indexOf(":", typed.length);
    const group = colon < 0 ? key : key.slice(0, colon + 1);
    groups.set(group, [...(groups.get(group) ?? []), key]);
  }
  const candidates = [...groups].map(([group, [first, ...more]]) => (more.length > 0 ? group : `${first} `));
  return candidates.sort().slice(0, KEYS_OFFERED_MAX);
}

/** The candidate closest to a misspelt word. Undefined if over a third of the letters differ. */
export function nearest(typed: string, candidates: readonly string[]): string | undefined {
  const word = typed.toLowerCase();
  const limit = Math.max(1, Math.floor(word.length / 3));
  const near = candidates
    .map((candidate) => ({
      candidate,
      distance: editDistance(word, candidate.toLowerCase()),
      lengthApart: Math.abs(word.length - candidate.length),
    }))
    .filter(({ candidate, distance }) => distance <= limit && distance < Math.max(word.length, candidate.length));
  near.sort((a, b) => a.distance - b.distance || a.lengthApart - b.lengthApart);
  return near[0]?.candidate;
}

/** Damerau-Levenshtein distance: insertions, deletions, replacements and transpositions. */
function editDistance(a: string, b: string): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let row = 1; row <= a.length; row++) {
    const current = [row];
    for (let column = 1; column <= b.length; column++) {
      const cost = a[row - 1] === b[column - 1] ? 0 : 1;
      let distance = Math.min(
        (last[column] as number) + 1,
        (current[column - 1] as number) + 1,
        (last[column - 1] as number) + cost,
      );
      if (row > 1 && column > 1 && a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1]) {
        distance = Math.min(distance, (beforeLast[column - 2] as number) + 1);
      }
      current.push(distance);
    }
    beforeLast = last;
    last = current;
  }
  return last[b.length] as number;
}
