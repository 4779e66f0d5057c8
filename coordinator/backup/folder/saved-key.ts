// Finds one key in a backup folder. Only its value at a mark counts: between two marks, it may be
// part of an unfinished transaction.
import type { Mark, SavedEntry } from "../snapshot.ts";
import { type Chain, verifyChain } from "./chain.ts";
import { despiteRetention } from "./point-in-time.ts";
import type { FolderReader } from "./reader.ts";
import { linesIn } from "./verify-file.ts";

export interface SavedKey {
  /** It may have expired. */
  readonly entry: SavedEntry;
  readonly mark: Mark;
}

/**
 * @param at In ms since 1970. Infinity: the latest mark.
 * @throws UsageError if the folder is damaged, or does not go back so far
 */
export function keyAt(reader: FolderReader, key: string, at: number): Promise<SavedKey | undefined> {
  return despiteRetention(reader, async (files) => {
    const chain = await verifyChain(reader, files, at);
    const found = await lastIn(reader, chain, key);
    return found?.mark.at === chain.end.mark.at ? found : undefined;
  });
}

/**
 * The key at the last mark that has it. Each full backup begins a chain, and the newest is first.
 * @throws UsageError if damage may hide that mark
 */
export function lastSaved(reader: FolderReader, key: string): Promise<SavedKey | undefined> {
  return despiteRetention(reader, async (files) => {
    const [, ...successors] = files.filter(({ kind }) => kind === "whole");
    const ends = [...successors.map(({ from }) => from - 1), Infinity];
    for (const end of ends.toReversed()) {
      const found = await lastIn(reader, await verifyChain(reader, files, end), key);
      if (found) return found;
    }
    return undefined;
  });
}

async function lastIn(reader: FolderReader, { links }: Chain, key: string): Promise<SavedKey | undefined> {
  let entry: SavedEntry | undefined;
  let found: SavedKey | undefined;
  for (const link of links)
    for await (const lines of linesIn(reader, link))
      for (const line of lines) {
        if ("cursor" in line) found = entry ? { entry, mark: line } : found;
        else if (line.key === key) entry = line.value === null ? undefined : (line as SavedEntry);
      }
  return found;
}
