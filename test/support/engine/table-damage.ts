// Damages the file of a table at a random place, as disks do.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { TableFile, type TreeName, isHole } from "../../../storage-node/engine/table/pages.ts";
import { Snapshot } from "../../../storage-node/engine/table/snapshot.ts";

const TREES: readonly TreeName[] = ["registers", "going", "meta", "main", "free"];
const SECTOR_BYTES = 512;

export function tableFile(directory: string): string {
  return join(directory, "table", "data.mdb");
}

/** Flips a bit in each place where the text is stored, also in pages that are no longer in use. */
export function flipBitIn(directory: string, text: string): void {
  const bytes = readFileSync(tableFile(directory));
  if (!bytes.includes(text)) throw new Error(`the table does not contain ${text}`);
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1)) bytes[at + text.length - 1]! ^= 0x40;
  overwrite(directory, bytes);
}

/** Fills each page that stores the text with zeros. */
export function zeroPageOf(directory: string, text: string): void {
  const bytes = readFileSync(tableFile(directory));
  const { pageBytes } = layoutOf(directory);
  if (!bytes.includes(text)) throw new Error(`the table does not contain ${text}`);
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text))
    bytes.fill(0, at - (at % pageBytes), at - (at % pageBytes) + pageBytes);
  overwrite(directory, bytes);
}

/** In place, so that a process that has the file open sees it. */
function overwrite(directory: string, bytes: Buffer): void {
  writeFileSync(tableFile(directory), bytes, { flag: "r+" });
}

/** The pages of each tree, in the order of a walk, which has the root first. */
export function layoutOf(directory: string): { readonly pageBytes: number; readonly trees: readonly number[][] } {
  const file = new TableFile(tableFile(directory));
  const snapshot = new Snapshot(file);
  const trees = TREES.map((name) => {
    const pages: number[] = [];
    for (const found of snapshot.walk(name, { visit: (first) => pages.push(first) })) if (!isHole(found)) found.value();
    return pages;
  });
  file.close();
  return { pageBytes: snapshot.pageBytes, trees };
}

/**
 * Uniform damage would nearly always hit a value, so half of it aims at the pages that lead to them.
 * @param earlier The file at an earlier time, for a write that the disk has lost.
 * @returns what it has done
 */
export function damageTable(directory: string, random: () => number, earlier?: Buffer): string {
  const below = (count: number): number => Math.floor(random() * count);
  const bytes = readFileSync(tableFile(directory));
  const { pageBytes, trees } = layoutOf(directory);
  const pages = bytes.length / pageBytes;
  const tree = [[0, 1], ...trees][below(trees.length + 1)] as number[];
  const aimed = tree[below(random() < 0.5 ? Math.min(2, tree.length) : tree.length)];
  const page = (random() < 0.5 ? aimed : undefined) ?? below(pages);
  const [start, end] = [page * pageBytes, (page + 1) * pageBytes];
  const flip = (at: number): string => {
    const bit = below(8);
    bytes[start + at]! ^= 1 << bit;
    return `bit ${bit} of byte ${at} flipped`;
  };
  const damages = [
    (): string => flip(below(pageBytes)),
    (): string => flip(below(pageBytes)),
    (): string => flip(below(page < 2 ? 160 : 48)),
    (): string => flip(pageBytes - 1 - below(300)), // a page fills from its end
    (): string => (bytes.fill(0, start, end), "zeros"),
    (): string => {
      const at = start + SECTOR_BYTES * below(pageBytes / SECTOR_BYTES);
      for (let place = at; place < at + SECTOR_BYTES; place++) bytes[place] = below(256);
      return `noise from byte ${at - start}`;
    },
    (): string => {
      const other = below(pages);
      bytes.copy(bytes, start, other * pageBytes, (other + 1) * pageBytes);
      return `overwritten with page ${other}`;
    },
    (): string =>
      earlier && earlier.length >= end ? (earlier.copy(bytes, start, start, end), "a lost write") : flip(0),
  ];
  const damage = damages[below(damages.length + 1)];
  if (!damage) {
    const length = bytes.length - 1 - Math.floor(random() ** 3 * bytes.length);
    writeFileSync(tableFile(directory), bytes.subarray(0, length));
    return `cut from ${bytes.length} to ${length} bytes`;
  }
  const text = damage();
  overwrite(directory, bytes);
  return `page ${page} (${TREES[trees.findIndex((each) => each.includes(page))] ?? "in no tree"}): ${text}`;
}
