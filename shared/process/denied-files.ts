// Says who owns a file of a store that this process may not use, and what to type about it.

import { constants, realpathSync } from "node:fs";
import path from "node:path";
import { shellWord } from "../text.ts";
import { statSync } from "./stat-calls.ts";
import { isAllowed, userId } from "./user.ts";
import { IS_WINDOWS } from "./windows.ts";
import { attempt, foldersAround, hasNodes, ROOT, storeOwner } from "./ownership.ts";

/**
 * The message of an error. For EACCES in a store, it adds the file's owner and the `chown` to type.
 * @param directory Counts as a store even if it is empty, or cannot be read.
 */
export function causeOf(error: unknown, directory?: string): string {
  if (!(error instanceof Error)) return String(error);
  const { code, message, path: file } = error as NodeJS.ErrnoException;
  const advice = code === "EACCES" && file !== undefined ? chownAdvice(file, directory) : undefined;
  return advice === undefined ? message : `${message}. ${advice}`;
}

/** For a file that this process may not use. Undefined if no `chown` in a store would help. */
export function chownAdvice(file: string, directory?: string): string | undefined {
  if (IS_WINDOWS) return undefined;
  // If the file is missing, hidden or our own, a folder is in the way.
  for (const denied of foldersAround(file)) {
    const uid = attempt(() => statSync(denied).uid);
    if (uid === undefined || uid === userId() || isAllowed(denied, constants.R_OK | constants.W_OK)) continue;
    const stores = foldersAround(denied).filter(storeOwner);
    const store = stores.find(hasNodes) ?? stores[0];
    const isInside = directory !== undefined && foldersAround(denied).includes(path.resolve(directory));
    if (store === undefined && !isInside) return undefined;
    // Never recursive for an unknown folder, because a mistyped path may be /var/lib.
    const command = `sudo chown ${store === undefined ? "" : "-R "}${userId()}:${process.getegid?.()}`;
    const target = shellWord(attempt(() => realpathSync(store ?? denied)) ?? denied);
    const asOwner = `Run this with \`sudo -u '#${uid}'\`. If that user should lose the store, type`;
    const who = uid === ROOT ? "root. Type" : `the user with id ${uid}. ${asOwner}`;
    return `${denied} belongs to ${who} \`${command} ${target}\``;
  }
  return undefined;
}
