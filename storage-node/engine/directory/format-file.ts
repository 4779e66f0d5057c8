// `format.json` has the format version. It is written last when a directory is created, so if it
// exists, the table and the log must exist too. An upgrade writes the new version before anything
// else changes, so an older program refuses the directory instead of misreading it.

import { join } from "node:path";
import { fieldsIn } from "../../../shared/json.ts";
import { PARTITIONED_SEED_MIN } from "../../../shared/model/hash.ts";
import type { ControlState } from "../engine.ts";
import type { FileLayer } from "../wal/files.ts";
import { segmentNumber } from "../wal/segments.ts";
import { NewerFormatError } from "./errors.ts";

/**
 * The format that this program writes. Increase it when an older program could not read the data.
 *
 * - 1: written by releases without expiry, and by some with it
 * - 2: values can expire, and the table indexes expiries and tombstones
 * - 3: partition keys, which an older program would refuse. Clusters without them keep format 2
 */
const DATA_FORMAT = 3;
export const FORMAT_UNPARTITIONED = 2;

export function formatOf({ cluster, seed = 0 }: ControlState["identity"]): number {
  return cluster === undefined || seed >= PARTITIONED_SEED_MIN ? DATA_FORMAT : FORMAT_UNPARTITIONED;
}

export const FORMAT_FILE = "format.json";
const FORMAT_TEMPORARY = "format.json.tmp";

/** Empty if the directory was never used. */
interface FoundFormat {
  readonly format?: number;
  /** The file is missing or damaged. */
  readonly fault?: string;
}

/** Whether a name shows that a node has used its directory, even if the format file is lost. */
export function isNodeFile(name: string): boolean {
  return name === FORMAT_FILE || segmentNumber(name) !== undefined;
}

/** @throws NewerFormatError */
export async function readFormat(files: FileLayer, directory: string): Promise<FoundFormat> {
  const path = join(directory, FORMAT_FILE);
  const names = await files.names(directory);
  if (!names.some(isNodeFile)) return {};
  if (!names.includes(FORMAT_FILE)) return { fault: `${directory} contains a log, but ${FORMAT_FILE} is missing` };
  const { format, incarnation, program } = fieldsIn((await files.read(path)).toString("utf8"));
  const damaged = { fault: `${path} is damaged` };
  if (typeof format !== "number" || !Number.isInteger(format) || format < 1) return damaged;
  if (format <= DATA_FORMAT) return typeof incarnation === "string" ? { format } : damaged;
  throw new NewerFormatError(
    `the data in ${directory} has format ${format}${typeof program === "string" ? ` (written by ${program})` : ""}, and this program can only read format ${DATA_FORMAT}. Use the version that wrote the data, or a newer one`,
  );
}

/**
 * Overwrites the version in place. That needs no space, so a node with a full disk can start. A
 * power cut leaves either the old or the new version.
 */
export async function raiseFormat(
  files: FileLayer,
  directory: string,
  [before, after]: readonly [before: number, after: number],
): Promise<void> {
  const path = join(directory, FORMAT_FILE);
  const text = (await files.read(path)).toString("utf8");
  const raised = text.replace(/"format"\s*:\s*\d+/, (number) => number.replace(String(before), String(after)));
  const file = await files.open(path, { create: false });
  try {
    await file.write(Buffer.from(raised), 0);
  } finally {
    await file.close();
  }
}

export async function writeFormat(
  files: FileLayer,
  directory: string,
  identity: ControlState["identity"],
): Promise<void> {
  const temporary = join(directory, FORMAT_TEMPORARY);
  const file = await files.open(temporary, { create: true });
  try {
    const text = JSON.stringify({ format: formatOf(identity), incarnation: identity.incarnation, program: "holdfast" });
    await file.write(Buffer.from(`${text}\n`), 0);
  } finally {
    await file.close();
  }
  await files.rename(temporary, join(directory, FORMAT_FILE));
  await files.syncDirectory(directory);
}
