// Damages any file, without knowing its format. Generators list the files, so they cover new ones.
import fs from "node:fs";
import path from "node:path";
import { fieldsIn } from "../../../shared/json.ts";
import { fieldsInFile } from "../../../shared/process/data-directory.ts";

const SECTOR_BYTES = 512;

export function oneOf<Item>(items: readonly Item[], random: () => number): Item {
  return items[Math.floor(random() * items.length)] as Item;
}

/** The paths of all files and sockets below a directory. */
export function filesBelow(directory: string): string[] {
  return fs
    .readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => !entry.isDirectory())
    .map((entry) => path.join(entry.parentPath, entry.name))
    .sort();
}

/** Writes only these bytes, so that it undoes no write of a running process. */
export function overwriteAt(file: string, at: number, bytes: Uint8Array): void {
  const descriptor = fs.openSync(file, "r+");
  fs.writeSync(descriptor, bytes, 0, bytes.length, at);
  fs.closeSync(descriptor);
}

/** Flips a bit, zeroes a sector, truncates or deletes. @returns what it has done */
export function damageFile(file: string, random: () => number): string {
  const kind = oneOf(["flip", "flip", "flip", "zero", "truncate", "empty", "delete"] as const, random);
  const [place, bit] = [random(), Math.floor(8 * random())];
  const bytes = fs.statSync(file).isFile() ? fs.readFileSync(file) : Buffer.alloc(0);
  if (kind === "delete" || bytes.length === 0) {
    fs.rmSync(file);
    return `${file} deleted`;
  }
  // Most of a new log segment is zeros that nothing reads.
  const usedBytes = bytes.findLastIndex((byte) => byte !== 0) + 1;
  const at = kind === "empty" ? 0 : Math.floor(place * usedBytes);
  if (kind === "flip") {
    overwriteAt(file, at, Uint8Array.of(bytes[at]! ^ (1 << bit)));
    return `${file}: bit ${bit} of byte ${at} of ${usedBytes} flipped`;
  }
  if (kind === "zero") {
    const start = at - (at % SECTOR_BYTES);
    overwriteAt(file, start, Buffer.alloc(Math.min(SECTOR_BYTES, bytes.length - start)));
    return `${file}: the sector at byte ${start} of ${usedBytes} zeroed`;
  }
  fs.truncateSync(file, at);
  return `${file} cut from ${usedBytes} to ${at} bytes`;
}

/** Each kind of file is as likely, however many segments the log has. @returns what it has done */
export function damageAnyOf(list: () => readonly string[], random: () => number): string {
  const kindOf = (file: string): string => (file.endsWith(".sock") ? "socket" : file.replace(/\d+$/, ""));
  const files = list();
  const kind = oneOf([...new Set(files.map(kindOf))], random);
  const alike = files.filter((file) => kindOf(file) === kind);
  try {
    return damageFile(oneOf(alike, random), random);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    return damageAnyOf(list, random); // a running process has just renamed it
  }
}

/** A flip that raises the number in `format.json` cannot be told from an upgrade. */
export function looksNewer(formatFile: string, before: Buffer): boolean {
  return Number(fieldsInFile(formatFile)["format"]) > Number(fieldsIn(before.toString())["format"]);
}
