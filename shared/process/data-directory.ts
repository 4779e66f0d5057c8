// The data directory of `open` and `./runtime up`. Both use one layout, so that a store grows into
// a cluster in place:
//
//   data/up/cluster.json    the cluster's id and addresses
//   data/up/A/              a storage node. `open` has only this one
//   data/up/position        how long the log of A was when `open` last opened or closed it
//   data/up/port            the address of the `port` of `open`, while it is open
//   data/up/shared.sock     where other processes reach a store that was opened with `shared`
//   data/up/secret          what they need for that
//   data/up/embedded        an empty file: an application has opened this store
//   data/up/grown           what that file is renamed to when the store has become a cluster
//
// nodemon restarts an application when a `.json` file changes. So the files that each `open` and
// `close` write have no such name.

import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { type Fields, fieldsIn } from "../json.ts";
import { readFileSync, statSync } from "./stat-calls.ts";

export const EMBEDDED_MARKER = "embedded";
export const GROWN_MARKER = "grown";
export const PORT_FILE = "port";
export const SHARED_SOCKET = "shared.sock";
export const SECRET_FILE = "secret";
export const POSITION_FILE = "position";
/** Only read: release 3b11b5fd records the position under this name. */
export const OLD_POSITION_FILE = "position.json";
/** The beginning of the names of old files that are kept in a node's directory. */
export const ASIDE = "before-";

/** Where `open(directory)` keeps its files. For `data`, that is the directory of `up`. */
export function storeDirectory(directory: string): string {
  return path.join(directory, "up");
}

/**
 * Creates a directory that git ignores, with its parents. One that exists stays as it is: it may
 * hold files of the project.
 * @throws Error of the system
 */
export function createDataDirectory(directory: string): void {
  if (mkdirSync(directory, { recursive: true }) !== undefined) ignoreInGit(directory);
}

/** For a directory that Holdfast has just created. @throws Error of the system */
export function ignoreInGit(directory: string): void {
  writeFileSync(path.join(directory, ".gitignore"), "# The data of Holdfast.\n*\n");
}

/** None if the file is missing or damaged. */
export function fieldsInFile(file: string): Fields {
  try {
    return fieldsIn(readFileSync(file, "utf8"));
  } catch {
    return {};
  }
}

/** The same for every path that leads to the directory. Undefined if none is there. */
export function identityOf(directory: string): string | undefined {
  try {
    const { dev, ino } = statSync(directory, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return undefined;
  }
}
