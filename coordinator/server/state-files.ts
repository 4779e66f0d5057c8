// Persists the two state files of a coordinator:
//
//   data/cluster.json         the cluster's id, and addresses where it can be found
//   data/cluster.json.voter   this coordinator's own vote, if it has one
//
// Both are replaced atomically. If the cluster file cannot be written, the coordinator keeps
// running and retries every second. A vote is different: it only counts once it is durable.
//
// Both have a checksum. A file that is deleted or damaged while the coordinator runs is written
// again, or the next start would not know its cluster. A deleted directory is not recreated.

import { accessSync, constants, existsSync, linkSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import path from "node:path";
import { readClusterFile, readJson } from "../../shared/client/connection/cluster-file.ts";
import { checkedFields, withChecksum } from "../../shared/process/checked-json.ts";
import type { ClusterFile } from "../../shared/model/cluster-state.ts";
import { KvError } from "../../shared/errors.ts";
import { DirectoryInUseError, LOCK_FILE, lockDirectory } from "../../shared/process/directory-lock.ts";
import { renameFileBlocking, syncDirectoryBlocking } from "../../shared/process/file-system.ts";
import type { ClusterId } from "../../shared/model/record.ts";
import { clearTimeout, setTimeout } from "../../shared/process/timers.ts";
import { makeDirectory, writeForOwnerBlocking } from "../../shared/process/ownership.ts";
import { causeOf } from "../../shared/process/denied-files.ts";
import { readFileSync, rmSync } from "../../shared/process/stat-calls.ts";
import { IS_WINDOWS } from "../../shared/process/windows.ts";
import type { LocalVoterFile } from "../core/election/local-voter.ts";

/** Coordinators that can share one cluster file. */
const VOTER_FILES_MAX = 16;
/** How often to check that the files are intact. */
const CHECK_MS = 1_000;

/** Alternative advice for the error message. */
export function checkWritable(file: string, otherwise = "use another --cluster-file"): void {
  if (existsSync(file)) return;
  const directory = path.dirname(file);
  try {
    makeDirectory(directory);
    accessSync(directory, constants.W_OK);
  } catch (error) {
    const message = causeOf(error);
    throw new KvError("BAD_REQUEST", `cannot write to ${directory} (${message}); make it writable, or ${otherwise}`);
  }
}

interface ClaimedVoterFile {
  readonly file: string;
  release(): Promise<void>;
}

/**
 * Locks the first free voter file. Each file is one voter, so two processes must never share one. A
 * second coordinator with the same cluster file gets `cluster.json.voter-2`.
 */
async function claimVoterFile(clusterFile: string): Promise<ClaimedVoterFile> {
  for (let number = 1; ; number++) {
    const file = number === 1 ? `${clusterFile}.voter` : `${clusterFile}.voter-${number}`;
    try {
      return await lockVoterFile(file);
    } catch (error) {
      if (!(error instanceof DirectoryInUseError) || number >= VOTER_FILES_MAX) throw error;
    }
  }
}

async function lockVoterFile(file: string): Promise<ClaimedVoterFile> {
  const directory = lockOf(file);
  makeDirectory(directory);
  const lock = await lockDirectory(directory);
  return { file, release: () => lock.release() };
}

function lockOf(voterFile: string): string {
  return `${voterFile}.lock`;
}

/** False only if there is certainly no such file. Does not block the process if the disk hangs. */
async function exists(file: string): Promise<boolean> {
  try {
    await stat(file);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ENOENT";
  }
}

/** False also if it is missing or cannot be read. */
function isDamaged(file: string): boolean {
  try {
    return checkedFields(readFileSync(file, "utf8")) === undefined;
  } catch {
    return false;
  }
}

export class CoordinatorFiles {
  readonly #clusterFile: string;
  /** Undefined if none could be locked. Then this coordinator does not vote. */
  #voterFile: ClaimedVoterFile | undefined;
  readonly #warn: (text: string) => void;
  #clusterFailed = false;
  #voterFailed = false;
  /** What the files should contain. */
  #cluster: ClusterFile | undefined;
  #voter: LocalVoterFile | undefined;
  #check: NodeJS.Timeout | undefined;
  #closed = false;

  private constructor(clusterFile: string, voterFile: ClaimedVoterFile | undefined, warn: (text: string) => void) {
    this.#clusterFile = clusterFile;
    this.#voterFile = voterFile;
    this.#warn = warn;
  }

  /** @param warn Called when a file is damaged or cannot be written, and again when it can. */
  static async open(clusterFile: string, warn: (text: string) => void): Promise<CoordinatorFiles> {
    const voterFile = await claimVoterFile(clusterFile).catch((error: Error) => {
      if (error instanceof DirectoryInUseError) throw error;
      const isDenied = (error as NodeJS.ErrnoException).code === "EACCES";
      const next = isDenied ? "Then restart it" : "Free some disk space, then restart it";
      warn(`This coordinator cannot vote: ${causeOf(error)}. ${next}.`);
      return undefined;
    });
    const files = new CoordinatorFiles(clusterFile, voterFile, warn);
    files.#checkLater();
    return files;
  }

  #checkLater(): void {
    this.#check = setTimeout(() => void this.#rewriteLost().then(() => this.#closed || this.#checkLater()), CHECK_MS);
  }

  /** Rewrites files that were deleted or damaged, or whose last write failed. */
  async #rewriteLost(): Promise<void> {
    if (!(await exists(path.dirname(this.#clusterFile)))) return;
    if (this.#cluster && (this.#clusterFailed || (await this.#isLost(this.#clusterFile))))
      this.saveCluster(this.#cluster);
    const claimed = this.#voterFile;
    if (!claimed || !this.#voter) return;
    // Without the lock, another coordinator would use the same vote (V2).
    if (!(await exists(path.join(lockOf(claimed.file), LOCK_FILE)))) {
      await claimed.release();
      this.#voterFile = await lockVoterFile(claimed.file).catch((error: Error) => {
        this.#warn(`This coordinator cannot vote: ${error.message}. Restart it.`);
        return undefined;
      });
    }
    if (this.#voterFailed || (await this.#isLost(claimed.file))) this.saveVoter(this.#voter);
  }

  /** Other content is no damage, because coordinators can share a cluster file. */
  async #isLost(file: string): Promise<boolean> {
    try {
      // On Windows, a pending read would keep the file open while a blocking write waits to replace it.
      if (checkedFields(IS_WINDOWS ? readFileSync(file, "utf8") : await readFile(file, "utf8"))) return false;
    } catch (error) {
      return ["ENOENT", "EIO"].includes((error as NodeJS.ErrnoException).code ?? "");
    }
    this.#warn(`${file} is damaged, so this coordinator writes it again. Check its disk`);
    return true;
  }

  /** @throws KvError as `readClusterFile` does */
  readCluster(): ClusterFile | undefined {
    this.#cluster = readClusterFile(this.#clusterFile);
    return this.#cluster;
  }

  /**
   * Returns this coordinator's vote, unless it belongs to an earlier cluster: then it would refuse
   * everything in this one. A damaged vote is lost, like a deleted one: the next has a new id (V8).
   * @throws KvError if the file is too new, or cannot be read
   */
  readVoter(cluster: ClusterId | undefined): LocalVoterFile | undefined {
    if (this.#voterFile && isDamaged(this.#voterFile.file)) {
      this.#warn(`${this.#voterFile.file} is damaged, so this coordinator starts without its vote. Check its disk`);
      return undefined;
    }
    const found = this.#voterFile && (readJson(this.#voterFile.file) as LocalVoterFile | undefined);
    this.#voter = found?.cluster === cluster ? found : undefined;
    return this.#voter;
  }

  /** Returns whether the vote is durable. If not, it must not be sent to any candidate. */
  saveVoter(record: LocalVoterFile): boolean {
    if (!this.#voterFile) return false;
    this.#voter = record;
    const { file } = this.#voterFile;
    try {
      writeDurably(file, withChecksum(record), (written) => renameFileBlocking(written, file));
    } catch (error) {
      if (!this.#voterFailed)
        this.#warn(`This coordinator cannot vote until ${file} can be written: ${causeOf(error)}`);
      this.#voterFailed = true;
      return false;
    }
    if (this.#voterFailed) this.#warn(`This coordinator can vote again: ${file} was written`);
    this.#voterFailed = false;
    return true;
  }

  /**
   * Writes the cluster file. If that fails, tries again every second.
   * @param isNew The cluster was created just now, and has no data yet (C0).
   * @throws Error if it is new, and the file belongs to another cluster by now
   */
  saveCluster(content: ClusterFile, isNew = false): void {
    const file = this.#clusterFile;
    this.#cluster = content;
    try {
      writeDurably(file, withChecksum(content), (written) => installClusterFile(written, file, content.cluster));
    } catch (error) {
      if (isNew && error instanceof OtherClusterError) throw error;
      const join = content.addresses.map((address) => ` --join ${address}`).join("");
      const why = causeOf(error);
      if (!this.#clusterFailed)
        this.#warn(`Cannot write ${file}: ${why}. The cluster works, but a restart needs${join}`);
      this.#clusterFailed = true;
      return;
    }
    if (this.#clusterFailed) this.#warn(`${file} was written`);
    this.#clusterFailed = false;
  }

  async close(): Promise<void> {
    this.#closed = true;
    clearTimeout(this.#check);
    await this.#rewriteLost();
    await this.#voterFile?.release();
  }
}

/** Overwrites even the file of another cluster. */
export function replaceClusterFile(file: string, content: ClusterFile): void {
  replaceFile(file, withChecksum(content));
}

/** Writes JSON atomically and durably. */
export function replaceFile(file: string, content: object): void {
  writeDurably(file, content, (written) => renameFileBlocking(written, file));
}

class OtherClusterError extends Error {}

/** Renames a new cluster file, but never replaces the file of another cluster. */
function installClusterFile(written: string, file: string, cluster: ClusterId): void {
  try {
    linkSync(written, file); // unlike a rename, this fails if the file exists
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    if (!isDamaged(file) && readClusterFile(file)?.cluster !== cluster)
      throw new OtherClusterError("another coordinator has just created a cluster with this file");
    renameFileBlocking(written, file);
  }
}

/** Writes and fsyncs a temporary file. @param install Moves it into place. */
function writeDurably(file: string, content: object, install: (written: string) => void): void {
  const directory = path.dirname(file);
  makeDirectory(directory);
  const temporary = `${file}.${process.pid}.new`;
  try {
    writeForOwnerBlocking(temporary, `${JSON.stringify(content)}\n`, { flush: true });
    install(temporary);
  } finally {
    rmSync(temporary, { force: true });
  }
  syncDirectoryBlocking(directory);
}
