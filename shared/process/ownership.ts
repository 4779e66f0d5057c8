// What root creates in a store belongs to the store's owner, who is that of `format.json`.
// Otherwise one script under `sudo` would lock the application out. SQLite does the same.
//
// Every file, folder and socket of a store is created through this module. It changes only what it
// has just created, and never the target of a link. A `chown` that fails is ignored, because some
// file systems and containers refuse it. denied-files.ts then tells the owner what to type.

import { closeSync, fchownSync, lchownSync, mkdirSync, openSync, readdirSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import path from "node:path";
import { ASIDE, storeDirectory } from "./data-directory.ts";
import { lstatSync, statSync } from "./stat-calls.ts";
import { userId } from "./user.ts";

export const ROOT = 0;
/** The table stands in for a format file that is lost. */
const OWNED_FILES = ["format.json", "table/data.mdb"];
/** The deepest folder of a store is up/A/table/copy. */
const LEVELS_UP = [".", "..", "../..", "../../.."];

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/** Who should get a new file. Undefined unless root creates it in the store of another user. */
export function ownerFor(file: string): Owner | undefined {
  if (userId() !== ROOT) return undefined;
  const folder = path.dirname(path.resolve(file));
  const owner = storeOwner(folder) ?? inheritedOwner(folder);
  return owner?.uid === ROOT ? undefined : owner;
}

/** The folder has to be the owner's, too. Otherwise a link may have led out of the store. */
function inheritedOwner(folder: string): Owner | undefined {
  const uid = attempt(() => statSync(folder).uid) ?? ROOT;
  if (uid === ROOT) return undefined;
  return foldersAround(folder)
    .map(storeOwner)
    .find((owner) => owner?.uid === uid);
}

/** Undefined unless it is the folder of a node, or that of `open` and `up`, which has nodes. */
export function storeOwner(folder: string): Owner | undefined {
  const own = nodeOwner(folder);
  if (own) return own;
  // A node that starts empty keeps the owner of the files that it has set aside.
  const names = (attempt(() => readdirSync(folder)) ?? []).filter((name) => hasNodes(folder) || name.startsWith(ASIDE));
  return names
    .sort()
    .map((name) => nodeOwner(path.join(folder, name)))
    .find(Boolean);
}

export function hasNodes(folder: string): boolean {
  return folder === storeDirectory(path.dirname(folder));
}

function nodeOwner(node: string): Owner | undefined {
  return OWNED_FILES.map((name) => attempt(() => lstatSync(path.join(node, name), { throwIfNoEntry: false }))).find(
    Boolean,
  );
}

/** Itself and those above it that can be in the same store, the nearest first. */
export function foldersAround(folder: string): string[] {
  return LEVELS_UP.map((up) => path.resolve(folder, up));
}

/** Writes a whole file. A new one is private. @throws what `createForOwner` throws */
export async function writeForOwner(
  file: string,
  content: string | Buffer,
  { flush = false, owner }: { readonly flush?: boolean; readonly owner?: Owner | undefined } = {},
): Promise<void> {
  createForOwner(file, owner);
  await writeFile(file, content, { mode: 0o600, flush });
}

/** See `writeForOwner`. */
export function writeForOwnerBlocking(file: string, content: string, { flush = false } = {}): void {
  createForOwner(file);
  writeFileSync(file, content, { mode: 0o600, flush });
}

/**
 * Call it before any other write that may create the file. Without an owner, it does nothing.
 * @returns whether it has created the file, which is empty and private
 * @throws an error of the system, or ELOOP if the write would follow a link
 */
export function createForOwner(file: string, owner = ownerFor(file)): boolean {
  if (!owner) return false;
  let descriptor: number;
  try {
    descriptor = openSync(file, "wx", 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    if (!lstatSync(file).isSymbolicLink()) return false;
    const text = `${file} is a link, which root does not follow in the store of another user`;
    throw Object.assign(new Error(`${text}. Run this with \`sudo -u '#${owner.uid}'\``), { code: "ELOOP" });
  }
  attempt(() => fchownSync(descriptor, owner.uid, owner.gid));
  closeSync(descriptor);
  return true;
}

/** For a folder or a socket that this process has just created. */
export function giveToOwner(created: string, owner = ownerFor(created)): void {
  if (owner) attempt(() => lchownSync(created, owner.uid, owner.gid));
}

/** Also creates missing parents. One that exists stays as it is. @throws an error of the system */
export function makeDirectory(directory: string, owner?: Owner): void {
  const first = mkdirSync(directory, { recursive: true });
  if (first === undefined) return;
  let created = path.dirname(first);
  for (const name of path.relative(created, directory).split(path.sep)) {
    created = path.join(created, name);
    giveToOwner(created, owner);
  }
}

/** Undefined if the system refuses it. */
export function attempt<Result>(call: () => Result): Result | undefined {
  try {
    return call();
  } catch {
    return undefined;
  }
}
