// Finds the store of an application's `open` for `./runtime up`, and checks that it can be served.
//
// `open("./data")` writes to data/up, so its store is a cluster of `up` with one node. For any
// other directory, data/up becomes a link to the store. No data moves, so there is no step that a
// crash could leave half done, and commands and `connect()` find the cluster where they always do.

import { constants, existsSync, readdirSync, readlinkSync, realpathSync, symlinkSync } from "node:fs";
import path from "node:path";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import { findDefaultSeeds, UP_DIRECTORY } from "../../../shared/client/connection/default-cluster.ts";
import { KvError } from "../../../shared/errors.ts";
import {
  createDataDirectory,
  EMBEDDED_MARKER,
  GROWN_MARKER,
  identityOf,
  storeDirectory,
} from "../../../shared/process/data-directory.ts";
import { deniedLockText, recordedPid } from "../../../shared/process/data-lock.ts";
import { DirectoryInUseError, LOCK_FILE, lockHolder } from "../../../shared/process/directory-lock.ts";
import { syncDirectoryBlocking } from "../../../shared/process/file-system.ts";
import { isAllowed } from "../../../shared/process/user.ts";
import { causeOf } from "../../../shared/process/denied-files.ts";
import { lstatSync } from "../../../shared/process/stat-calls.ts";
import { checkNode, formatIsMissing } from "../../embedded/damage.ts";
import { UsageError } from "../../shell/failure.ts";
import { safeText } from "../../shell/text.ts";
import { shellText } from "./child-process.ts";
import { nodesWithData } from "./copied-directory.ts";

/** The search for stores ends after this many directories, so that it never delays `up`. */
const SEARCHED_MAX = 1_000;
const SEARCH_DEPTH = 2;
const NOT_SEARCHED = new Set(["node_modules", ".git"]);

/** Whether an application has opened this store, and it has not grown since. */
export function isEmbedded(store: string): boolean {
  return existsSync(path.join(store, EMBEDDED_MARKER));
}

/** Whether this cluster was once the store of an application. */
export function hasGrown(store: string): boolean {
  return existsSync(path.join(store, GROWN_MARKER));
}

/** Such as `an application (pid 4711)`. Undefined if none has the store open. */
export async function applicationOf(store: string): Promise<string | undefined> {
  const answer = existsSync(path.join(store, LOCK_FILE)) ? await lockHolder(store) : undefined;
  if (answer === undefined) return undefined;
  const pid = answer || recordedPid(store);
  return pid === "" ? "an application" : `an application (pid ${pid})`;
}

/**
 * Why a command cannot reach a store, and what to do. @param hasPort Its cluster file names one.
 */
export async function unreachableStoreText(store: string, hasPort: boolean): Promise<string> {
  const who = await applicationOf(store);
  const text = `the store in ${safeText(store)} is embedded in ${who ?? "an application"}`;
  if (who === undefined) return `${text} that is not running; start it, or serve the store with ./runtime up`;
  if (hasPort) return `${text}; if that is starting, ending or busy, try again`;
  const directory = path.dirname(store);
  const line = `open(${JSON.stringify(path.isAbsolute(directory) || directory.startsWith(".") ? directory : `./${directory}`)}, { shared: true })`;
  return `${text} that has no port open; change its line to \`${line}\` and restart it, or end it and type ./runtime up`;
}

/**
 * Makes data/up the store in a directory of `open`, unless it is already.
 * @throws KvError or UsageError, before anything is written
 */
export async function linkStore(directory: string): Promise<void> {
  const store = storeDirectory(directory);
  if (!existsSync(directory)) throw new UsageError(`up does not take ${directory}; see ./runtime up --help`);
  if (!isEmbedded(store) && nodesWithData(store).length === 0)
    throw new UsageError(`${safeText(directory)} has no store; name the directory that your application opens`);
  checkLink();
  if (existsSync(UP_DIRECTORY)) {
    if (realpathSync.native(UP_DIRECTORY) === realpathSync.native(store)) return;
    const advice = `type the command in another directory, or ./runtime down and move ${UP_DIRECTORY} away`;
    throw new KvError("BAD_REQUEST", `${UP_DIRECTORY} has other data than ${safeText(directory)}; ${advice}`);
  }
  await checkStore(store);
  const parent = path.dirname(UP_DIRECTORY);
  createDataDirectory(parent);
  // A relative link survives a move of the project.
  const target = path.isAbsolute(store) ? store : path.relative(realpathSync(parent), realpathSync(store));
  symlinkSync(target, UP_DIRECTORY);
  for (const changed of [parent, "."]) syncDirectoryBlocking(changed);
}

/**
 * @throws KvError if data/up links to a directory that is gone, as on a disk that is not mounted
 */
export function checkLink(): void {
  if (existsSync(UP_DIRECTORY) || !isLink(UP_DIRECTORY)) return;
  const text = `${UP_DIRECTORY} is a link to ${safeText(readlinkSync(UP_DIRECTORY))}, which is missing`;
  throw new KvError("BAD_REQUEST", `${text}; put it back, or delete the link`);
}

function isLink(file: string): boolean {
  try {
    return lstatSync(file).isSymbolicLink();
  } catch {
    return false; // the start says why it cannot be written
  }
}

/**
 * @throws KvError if an application has the store open, or `up` would replace it by an empty one
 */
export async function checkStore(store: string): Promise<void> {
  const shown = safeText(store);
  const who = await applicationOf(store);
  if (who !== undefined)
    throw new KvError(
      "LOCKED",
      deniedLockText(store) ?? `${who} has the store in ${shown} open; stop it, then type this command again`,
    );
  if (!isEmbedded(store)) return;
  if (nodesWithData(store).length === 0 && existsSync(path.join(store, "A", "table")))
    throw new KvError("BAD_REQUEST", formatIsMissing(path.join(shown, "A")));
  if (nodesWithData(store).length === 0)
    throw new KvError("BAD_REQUEST", `the store in ${shown} has no data; put its folder A back, or delete ${shown}`);
  if (!existsSync(path.join(store, "cluster.json")))
    throw new KvError("BAD_REQUEST", `the store in ${shown} lacks cluster.json; open() writes it again`);
  try {
    readClusterFile(path.join(store, "cluster.json"));
  } catch (error) {
    if (!(error instanceof KvError) || error.code !== "BAD_REQUEST") throw error;
    if (!isAllowed(path.join(store, "cluster.json"), constants.R_OK)) throw error;
    throw new KvError("BAD_REQUEST", `the store in ${shown} has a damaged cluster.json; open() writes it again`);
  }
}

/**
 * Recovers the only copy of a store, as `open` does. Its node would accept a log that has lost its
 * end, and growth would copy the loss.
 * @throws KvError STORE_FAILED
 */
export async function checkOnlyCopy(store: string): Promise<void> {
  if (!isEmbedded(store) || nodesWithData(store).join() !== "A") return;
  try {
    await checkNode(path.join(store, "A"));
  } catch (error) {
    if (error instanceof DirectoryInUseError) return; // the start waits for it, or names the process
    throw new KvError("STORE_FAILED", `the store in ${safeText(store)} cannot be served: ${causeOf(error)}`);
  }
}

/**
 * Names the stores of applications nearby that this cluster does not serve.
 * @param nodes A user who asks for one, as for a restore, does not mean to grow a store.
 */
export function otherStoresText(nodes?: number): string {
  const own = identityOf(UP_DIRECTORY);
  const above = findDefaultSeeds(process.cwd(), {}).files.map((file) => path.dirname(path.dirname(file)));
  const stores = [...new Set([...directoriesBelow(), ...above])].filter(
    (directory) => isEmbedded(storeDirectory(directory)) && identityOf(storeDirectory(directory)) !== own,
  );
  // This is or was a store, too. Another may be what a restore has replaced, so it gets no advice.
  if (isEmbedded(UP_DIRECTORY) || hasGrown(UP_DIRECTORY))
    return stores.map((other) => `Another store is in ${safeText(other)}.\n`).join("");
  const cluster = nodesWithData(UP_DIRECTORY).length === 0 ? "This new cluster is empty" : "This is another cluster";
  const advice = (directory: string): string[] => [
    `To grow that instead: ./runtime down, move ${UP_DIRECTORY} away, and then`,
    `  ./runtime up ${safeText(shellText([directory.startsWith("-") ? `./${directory}` : directory]))} --nodes 3`,
  ];
  const lines = stores.flatMap((directory) => [
    `${cluster}. Your application's store is in ${safeText(directory)}.`,
    ...(nodes === 1 ? [] : advice(directory)),
  ]);
  return lines.map((line) => `${line}\n`).join("");
}

/** The working directory and its descendants, the nearest first. */
function directoriesBelow(): string[] {
  const found = ["."];
  for (const directory of found) {
    const depth = directory === "." ? 0 : directory.split(path.sep).length;
    if (depth >= SEARCH_DEPTH || found.length >= SEARCHED_MAX) break;
    for (const name of subdirectories(directory)) found.push(path.join(directory, name));
  }
  return found.slice(0, SEARCHED_MAX);
}

function subdirectories(directory: string): string[] {
  try {
    const entries = readdirSync(directory, { withFileTypes: true });
    const names = entries.filter((entry) => entry.isDirectory() || entry.isSymbolicLink()).map(({ name }) => name);
    return names.filter((name) => !NOT_SEARCHED.has(name)).sort();
  } catch {
    return []; // unreadable, or a link to a file
  }
}
