// The disk space that the large cluster needs, and what it takes.
import fs from "node:fs";
import path from "node:path";

const MIB = 1024 * 1024;
/** Three copies in the tables, and a fourth node's share or the backup, with a margin. */
const BYTES_PER_KEY = 1_500;
/** The log of a node grows with the keys, up to its size during a checkpoint. */
const LOG_BYTES_PER_KEY = 200;
const LOG_BYTES_MAX = 1_024 * MIB;
/** What a node keeps free, and what it allocates ahead. */
const RESERVE_BYTES = 256 * MIB;
const NODES = 4;
/** Unit of `blocks` in `stat`. */
const BLOCK_BYTES = 512;

/** @returns a message if the volume of the folder is too small for so many keys */
export function lackOfRoom(folder: string, keys: number): string | undefined {
  const needed = keys * BYTES_PER_KEY + NODES * (Math.min(keys * LOG_BYTES_PER_KEY, LOG_BYTES_MAX) + RESERVE_BYTES);
  const { bavail, bsize } = fs.statfsSync(folder);
  if (bavail * bsize >= needed) return undefined;
  const inGB = (bytes: number): string => `${(bytes / 1e9).toFixed(1)} GB`;
  return (
    `${keys} keys need ${inGB(needed)} of disk, but ${folder} has ${inGB(bavail * bsize)} free. ` +
    "Set TMPDIR to a folder on a larger disk, or pass fewer --keys"
  );
}

/** Allocated blocks, as `du` counts them. Files may come and go meanwhile. */
export function diskMiB(folder: string): number {
  if (!fs.existsSync(folder)) return 0;
  const names = fs.readdirSync(folder, { recursive: true, encoding: "utf8" });
  const blocks = names.map((name) => fs.lstatSync(path.join(folder, name), { throwIfNoEntry: false })?.blocks ?? 0);
  return (blocks.reduce((sum, count) => sum + count, 0) * BLOCK_BYTES) / MIB;
}
