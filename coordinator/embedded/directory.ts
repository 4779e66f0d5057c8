// Decides whether `open` may use a directory, locks it, and keeps its cluster file. The layout is
// that of `./runtime up` with one node (shared/process/data-directory.ts).
//
// A directory with other files is refused, because a mistyped path would litter them. So is that
// of a cluster: one node of several has neither all keys nor their newest versions.

import { existsSync, readdirSync, realpathSync, writeFileSync } from "node:fs";
import path from "node:path";
import { readClusterFile } from "../../shared/client/connection/cluster-file.ts";
import { KvError } from "../../shared/errors.ts";
import { withChecksum } from "../../shared/process/checked-json.ts";
import { type ClusterFile, decodeState } from "../../shared/model/cluster-state.ts";
import type { ClusterId, NodeId } from "../../shared/model/record.ts";
import { EMBEDDED_NODE } from "../../shared/net/inside.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import {
  createDataDirectory,
  EMBEDDED_MARKER,
  fieldsInFile,
  identityOf,
  OLD_POSITION_FILE,
  PORT_FILE,
  POSITION_FILE,
  storeDirectory,
} from "../../shared/process/data-directory.ts";
import { HeldElsewhereError, lockDataDirectory, recordedPid } from "../../shared/process/data-lock.ts";
import { DirectoryInUseError, type DirectoryLock } from "../../shared/process/directory-lock.ts";
import { syncDirectoryBlocking } from "../../shared/process/file-system.ts";
import { sleep } from "../../shared/process/timers.ts";
import { createForOwner } from "../../shared/process/ownership.ts";
import { shellWord } from "../../shared/text.ts";
import type { PositionSource } from "../../storage-node/engine/directory/position-file.ts";
import { isNoSpace } from "../../storage-node/engine/wal/files.ts";
import { replaceClusterFile, replaceFile } from "../server/state-files.ts";
import { formatIsMissing, positionFilesOf, recordPosition } from "./damage.ts";
import type { Home } from "./home.ts";
import { removeSocket } from "../../shared/net/store-socket.ts";
import { rmSync } from "../../shared/process/stat-calls.ts";

export const NODE_ID = "A" as NodeId;
/** Beside the cluster file, with the name and pid of a command that has the store open. */
export const COMMAND_FILE = "backup";
/** The folder in which `restore --into` builds the store (restored-store.ts). */
export const UNFINISHED_RESTORE = "unfinished-restore";

/** What version control and operating systems put into a directory that is otherwise empty. */
export const HARMLESS = new Set([
  ".gitignore",
  ".gitkeep",
  ".keep",
  ".DS_Store",
  "desktop.ini",
  "Thumbs.db",
  "lost+found",
]);
/** Each of these is written after the node's files. */
const SIGNS_OF_USE = new Set(["cluster.json", EMBEDDED_MARKER, POSITION_FILE, OLD_POSITION_FILE]);
const LOCK_RETRY_MS = 25;

/** Creates the directory if it is missing, and resolves its links. @throws KvError */
export function realDirectory(given: string): string {
  try {
    createDurably(path.resolve(given));
    return realpathSync.native(given);
  } catch (error) {
    if (isNoSpace(error)) throw diskIsFull(given);
    throw new KvError("BAD_REQUEST", `${given} cannot be used as a directory: ${(error as Error).message}`);
  }
}

/** After a power cut, a new directory only exists if its parent was synced. */
function createDurably(directory: string): void {
  const missing: string[] = [];
  const { root } = path.parse(directory); // on Windows, even that can be missing
  for (let one = directory; one !== root && !existsSync(one); one = path.dirname(one)) missing.push(one);
  createDataDirectory(directory);
  for (const one of missing) syncDirectoryBlocking(path.dirname(one));
}

/** A directory that this process has checked and locked. */
export class StoreDirectory implements Home {
  /** As given to `open`, but the real path. */
  readonly path: string;
  readonly node: string;
  readonly clusterFile: string;
  readonly engine: Home["engine"];
  readonly #lock: DirectoryLock;
  readonly #identity: string | undefined;

  /**
   * @param waitMs For a process that is just ending, as under `node --watch`.
   * @throws KvError BAD_REQUEST or LOCKED, an error about damage, or an error of the system
   */
  static async claim(directory: string, waitMs: number): Promise<StoreDirectory> {
    checkContents(directory);
    createDurably(directory); // it may have been deleted while this waited for a `close`
    createDurably(storeDirectory(directory));
    const lock = await lockWithin(directory, waitMs);
    try {
      removeSocket(storeDirectory(directory));
      return new StoreDirectory(directory, lock);
    } catch (error) {
      await lock.release();
      throw error;
    }
  }

  private constructor(directory: string, lock: DirectoryLock) {
    this.path = directory;
    this.node = path.join(storeDirectory(directory), NODE_ID);
    this.clusterFile = path.join(storeDirectory(directory), "cluster.json");
    this.engine = { positionFiles: positionFilesOf(this.node) };
    this.#lock = lock;
    this.#identity = identityOf(storeDirectory(directory));
  }

  get isInPlace(): boolean {
    return identityOf(storeDirectory(this.path)) === this.#identity;
  }

  /** Other nodes may be on other machines, so the files do not show them. */
  checkIsAlone(accepted: string): void {
    if (accepted === "") throw ofCluster(this.path);
    const { members, voters, operations } = decodeState(accepted);
    const isAlone = [...members, ...voters].every(({ id }) => id === NODE_ID);
    if (!isAlone || operations.length > 0) throw ofCluster(this.path);
  }

  describe(cluster: ClusterId, address?: string): void {
    const marker = path.join(storeDirectory(this.path), EMBEDDED_MARKER);
    if (!existsSync(marker) && !createForOwner(marker)) writeFileSync(marker, "");
    const portFile = path.join(storeDirectory(this.path), PORT_FILE);
    rmSync(portFile, { force: true });
    const known = intactClusterFile(this.clusterFile);
    // Other addresses are from `up`, or from release 3b11b5fd.
    if (known?.cluster !== cluster || known.addresses.join() !== EMBEDDED_NODE)
      replaceClusterFile(this.clusterFile, { format: 1, cluster, addresses: [EMBEDDED_NODE] });
    if (address !== undefined) replaceFile(portFile, withChecksum({ format: 1, address }));
  }

  recordPosition(engine: PositionSource): void {
    recordPosition(this.node, engine);
  }

  release(): Promise<void> {
    return this.#lock.release();
  }
}

/**
 * The store does not need the file, and replaces a damaged one. @throws KvError if it is too new
 */
function intactClusterFile(file: string): ClusterFile | undefined {
  try {
    return readClusterFile(file);
  } catch (error) {
    if (error instanceof KvError && error.code === "BAD_REQUEST") return undefined;
    throw error;
  }
}

/** Writes nothing. @throws KvError BAD_REQUEST, or an Error if the store is damaged */
function checkContents(directory: string): void {
  const store = storeDirectory(directory);
  const names = namesIn(store); // only once, because another process may be creating the store
  const nodes = names.filter((name) => existsSync(path.join(store, name, "format.json")));
  const others = nodes.filter((name) => name !== NODE_ID);
  if (others.length > 0) throw ofCluster(directory, nodes.includes(NODE_ID) ? others : []);
  if (intactClusterFile(path.join(store, "cluster.json"))?.copied) throw ofCluster(directory);
  if (nodes.length > 0) return;
  if (names.some((name) => SIGNS_OF_USE.has(name))) throw missingData(store);
  if (path.basename(directory) === path.basename(store) && namesIn(directory).includes(EMBEDDED_MARKER)) {
    const parent = JSON.stringify(path.dirname(directory));
    throw new KvError("BAD_REQUEST", `${directory} is inside the directory of a store. Use open(${parent})`);
  }
  if (namesIn(directory).includes("cluster.json"))
    throw new KvError("BAD_REQUEST", `${directory} belongs to a cluster: use connect(), or open another directory`);
  if (namesIn(directory).includes(UNFINISHED_RESTORE)) {
    const next = `Run it again, or delete ${path.join(directory, UNFINISHED_RESTORE)} to start empty`;
    throw new KvError("BAD_REQUEST", `a restore into ${directory} has not finished. ${next}`);
  }
  const foreign = namesIn(directory).find((name) => !HARMLESS.has(name) && name !== path.basename(store));
  if (foreign === undefined) return;
  const text = `${directory} has other files, such as ${JSON.stringify(foreign)}, and no store`;
  const example = JSON.stringify(path.join(directory, "holdfast"));
  throw new KvError("BAD_REQUEST", `${text}. Use an empty or new directory, as in open(${example})`);
}

function missingData(store: string): Error {
  const node = path.join(store, NODE_ID);
  if (namesIn(node).length > 0) return new Error(formatIsMissing(node));
  return new Error(`its data is missing: there is none in ${node}. Put it back, or delete ${store} to start empty`);
}

function namesIn(directory: string): string[] {
  return existsSync(directory) ? readdirSync(directory).sort() : [];
}

export function diskIsFull(directory: string): KvError {
  return new KvError("DISK_FULL", `the store in ${directory} cannot be opened: the disk is full. Free some space`);
}

/** Without the directory, `up` would start an empty cluster in ./data. */
function useCluster(directory: string): string {
  const isUsual = identityOf(storeDirectory(directory)) === identityOf(storeDirectory("data"));
  return `start it with \`npx holdfast up${isUsual ? "" : ` ${shellWord(directory)}`}\`, and use connect() instead of open()`;
}

/** @param others The nodes with a folder beside A. `removenode` leaves that folder behind. */
function ofCluster(directory: string, others: readonly string[] = []): KvError {
  const folders = others.map((id) => path.join(storeDirectory(directory), id)).join(" and ");
  const back = others.length === 0 ? "" : `. If removenode has removed ${others.join(" and ")}, delete ${folders}`;
  return new KvError("BAD_REQUEST", `${directory} belongs to a cluster: ${useCluster(directory)}${back}`);
}

/** The lock of the node's directory is taken, although that of the store was free. */
export function servedByCluster(directory: string, error: DirectoryInUseError): KvError {
  if (error instanceof HeldElsewhereError) return new KvError("LOCKED", error.message);
  const { pid } = error;
  const text = `a storage node${pid === "" ? "" : ` (pid ${pid})`} runs with the data in ${directory}`;
  return new KvError("LOCKED", `${text}. Use connect() instead of open(), or stop it with \`npx holdfast down\``);
}

async function lockWithin(directory: string, waitMs: number): Promise<DirectoryLock> {
  for (const untilMs = monotonicMs() + waitMs; ; await sleep(LOCK_RETRY_MS)) {
    try {
      return await lockDataDirectory(storeDirectory(directory));
    } catch (error) {
      if (!(error instanceof DirectoryInUseError)) throw error;
      if (monotonicMs() >= untilMs) throw openElsewhere(directory, error);
    }
  }
}

/** The command that has last opened the store, unless it has closed it. */
export function commandIn(store: string): { readonly name: string; readonly pid: unknown } {
  const { command, pid } = fieldsInFile(path.join(store, COMMAND_FILE));
  return { name: String(command), pid };
}

function openElsewhere(directory: string, error: DirectoryInUseError): KvError {
  if (error instanceof HeldElsewhereError) return new KvError("LOCKED", error.message);
  const pid = error.pid || recordedPid(storeDirectory(directory));
  const command = commandIn(storeDirectory(directory));
  if (command.pid === pid) {
    const next = "Wait until it has ended, or pass { shared: true } to open()";
    return new KvError("LOCKED", `\`holdfast ${command.name}\` (pid ${pid}) has opened ${directory}. ${next}`, { pid });
  }
  const other = pid === "" ? "another process" : `another process (pid ${pid})`;
  const who = pid === String(process.pid) ? "another thread or call of this process, or another container," : other;
  const advice = `To share the store, pass { shared: true } to every open() of it. Or ${useCluster(directory)}`;
  return new KvError("LOCKED", `${who} has opened ${directory}. ${advice}`, { pid });
}
