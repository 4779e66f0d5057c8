// Writes a backup into a folder: a full backup, then one file of incremental changes per hour.
//
// A restore point, called a mark, is written only if the folder can be restored up to it. After any
// error, the caller reopens the sink. That verifies the latest chain (chain.ts), and resumes from
// its last mark. A damaged chain is left as it is, and a new full backup begins another one.
import { appendFile, constants, mkdir, readFile } from "node:fs/promises";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { KvError } from "../../shared/errors.ts";
import { ignoreInGit } from "../../shared/process/data-directory.ts";
import type { Application } from "../../shared/model/applications.ts";
import { within } from "../../shared/process/timers.ts";
import type { WatchedChange } from "../../shared/protocol/client-messages.ts";
import type { Mark } from "./snapshot.ts";
import { durationText } from "../../shared/text.ts";
import { ApplicationsWriter } from "./folder/applications-file.ts";
import { type Chain, timeOf, verifyChain } from "./folder/chain.ts";
import { ChainGuard } from "./folder/chain-guard.ts";
import { FileWriter, NAME_FILE, replaceFile, syncFolder } from "./folder/file-writer.ts";
import { applicationsReference, fileName, type BackupFile, TRAILER } from "./folder/format.ts";
import { FolderLock } from "./folder/lock.ts";
import { FolderReader, isMissing, isSystemError } from "./folder/reader.ts";
import type { Sink } from "./follower.ts";
import { mergeOldFiles } from "./folder/retention.ts";
import { DamageError, type VerifiedFile } from "./folder/verify-file.ts";

/** While nothing changes. It shows that a follower was running. */
const IDLE_MARK_MS = 60_000;
const HOUR_MS = 3_600_000;
/** A smaller step back, as NTP makes one, is not worth a warning. */
const CLOCK_TOLERANCE_MS = 2_000;
/** A mount that hangs must not keep the process alive. */
const CLOSE_MS_MAX = 1_500;
/** With the rest of a stop, it stays below the 30 s after which the systemd unit kills. */
const FINISH_MS_MAX = 20_000;
/** Waiting does not help with these, so a follower that starts with one of them ends. */
const UNUSABLE = ["EACCES", "EPERM", "EROFS", "EEXIST", "ENOTDIR", "EISDIR", "ENAMETOOLONG", "ELOOP", "ENOTSUP"];

interface Merge {
  readonly stop: AbortController;
  readonly ended: Promise<void>;
  /** It began with the first mark since `open()`, so it was due before this follower ran. */
  readonly isFirst: boolean;
}

export class FolderSink implements Sink {
  readonly #folder: string;
  readonly #keepMs: number;
  readonly #report: (text: string) => void;
  readonly #closing = new AbortController();
  /** Calls run one after the other, so that `close()` can come at any time. */
  #queue: Promise<unknown> = Promise.resolve();
  #lock: FolderLock | undefined;
  #wasLocked = false;
  #name: string | undefined;
  /** Undefined after an error, and until there is a chain to continue or a full backup. */
  #writer: FileWriter | undefined;
  #guard: ChainGuard;
  #applications: ApplicationsWriter;
  /** The finished files of the chain that the last `open()` has verified. */
  #verified: readonly VerifiedFile[] = [];
  #fileBeganAt = 0;
  /** The time of the last mark or file. Each mark is later. */
  #lastAt = 0;
  #cursor: string | undefined;
  #isClockBehind = false;
  /** The hour in which retention last began. Undefined: not since `open()`. */
  #mergeHour: number | undefined;
  #merge: Merge | undefined;
  #hasMergeFailed = false;

  /** @param keepMs Older files are merged into one full backup. Infinity: never */
  constructor(folder: string, keepMs: number, report: (text: string) => void) {
    this.#folder = folder;
    this.#keepMs = keepMs;
    this.#report = report;
    this.#guard = new ChainGuard(folder);
    this.#applications = new ApplicationsWriter(folder);
  }

  /** The time of the last mark, once there is one. */
  get markedAt(): string {
    return new Date(this.#lastAt).toISOString();
  }

  /** @throws KvError BAD_REQUEST if the folder cannot be locked */
  open(): Promise<string | undefined> {
    return this.#enqueue(async () => {
      await this.#stopWriting();
      this.#mergeHour = undefined;
      // The last reference may be cut off, with all that follows the last mark.
      this.#applications = new ApplicationsWriter(this.#folder);
      const lock = await this.#lockFolder();
      if (this.#name !== undefined) await this.#storedName(this.#name);
      const reader = new FolderReader(this.#folder, { onRead: () => this.#closing.signal.throwIfAborted() });
      const files = await reader.files();
      this.#lastAt = Math.max(this.#lastAt, files.at(-1)?.from ?? 0);
      const chain = await this.#latestChain(reader, files);
      if (!chain) return undefined;
      await lock.renew();
      await this.#resume(chain, files);
      return chain.end.mark.cursor;
    });
  }

  /** The name that is stored in the folder. If there is none, the suggestion is stored. */
  followerName(suggestion: string): Promise<string> {
    return this.#enqueue(() => this.#storedName(this.#name ?? suggestion));
  }

  begin(): Promise<void> {
    return this.#enqueue(async () => {
      if (!this.#lock) throw this.#notOpen();
      await this.#writer?.close();
      this.#applications = new ApplicationsWriter(this.#folder);
      this.#writer = await FileWriter.create(this.#folder, "whole");
    });
  }

  write(changes: readonly WatchedChange[]): Promise<void> {
    return this.#enqueue(async () => {
      if (!this.#lock || !this.#writer) throw this.#notOpen();
      await this.#lock.check();
      await this.#writer.write(changes);
    });
  }

  /** Nothing is held back: a restore ignores what follows the last mark. */
  settle(): Promise<void> {
    return Promise.resolve();
  }

  mark(cursor: string, ageMs = 0, applications?: readonly Application[]): Promise<boolean> {
    const stateAt = Math.floor(Date.now() - ageMs);
    return this.#enqueue(async () => {
      const [lock, writer] = [this.#lock, this.#writer];
      if (!lock || !writer) throw this.#notOpen();
      await lock.renew();
      await writer.check();
      const isFull = writer.kind === "whole";
      if (!isFull) await this.#guard.check(this.#lastAt);
      this.#checkClock();
      const at = Math.max(stateAt, this.#lastAt + 1);
      const mark = { at: new Date(at).toISOString(), cursor };
      if (applications && (await this.#applications.save(applications, mark.at)))
        await writer.write([applicationsReference(mark.at)]);
      const isIdle = !isFull && !writer.hasUnmarkedChanges && cursor === this.#cursor;
      if (!isIdle || at - this.#lastAt >= IDLE_MARK_MS) await this.#writeMark(writer, mark);
      this.#startMerge(lock, stateAt);
      return true;
    });
  }

  /**
   * Waits for the merge that was due at the start. Otherwise a follower whose runs are all shorter
   * than a merge would never delete a file.
   */
  async finishMerge(): Promise<void> {
    const merge = this.#merge;
    if (merge?.isFirst !== true) return;
    await within(merge.ended, FINISH_MS_MAX);
    if (this.#merge) this.#report("stopping before the old files are merged, so they are kept; let follow run longer");
  }

  /** Waits for the running merge, however long it takes. @returns whether the last one succeeded */
  async merged(): Promise<boolean> {
    await this.#merge?.ended;
    return !this.#hasMergeFailed;
  }

  async close(): Promise<void> {
    this.#closing.abort(new Error(`the backup in ${this.#folder} is closed`));
    this.#queue = this.#queue.then(async () => {
      await this.#stopWriting();
      await this.#unlock();
    });
    await Promise.race([this.#queue, sleep(CLOSE_MS_MAX, undefined, { ref: false })]);
  }

  #enqueue<Result>(step: () => Promise<Result>): Promise<Result> {
    const result = this.#queue.then(async () => {
      this.#closing.signal.throwIfAborted();
      try {
        return await step();
      } catch (error) {
        // The file may end with half a line, so no mark may follow.
        await this.#writer?.close();
        this.#writer = undefined;
        throw error;
      }
    });
    this.#queue = result.catch(() => {});
    return result;
  }

  #notOpen(): Error {
    return new Error(`the backup in ${this.#folder} is not open`);
  }

  async #stopWriting(): Promise<void> {
    this.#merge?.stop.abort();
    await this.#merge?.ended;
    await this.#writer?.close();
    this.#writer = undefined;
  }

  async #lockFolder(): Promise<FolderLock> {
    await this.#lock?.renew().catch(() => this.#unlock());
    if (this.#lock) return this.#lock;
    try {
      const created = await mkdir(this.#folder, { recursive: true, mode: 0o700 });
      if (created !== undefined) {
        ignoreInGit(this.#folder);
        await syncParents(this.#folder, created);
      }
      this.#lock = await FolderLock.acquire(this.#folder, this.#closing.signal);
    } catch (error) {
      const { code = "", message } = error as NodeJS.ErrnoException;
      if (this.#wasLocked || !UNUSABLE.includes(code)) throw error;
      throw new KvError("BAD_REQUEST", `cannot lock ${this.#folder}: ${message}; use a folder that you can write to`);
    }
    this.#wasLocked = true;
    return this.#lock;
  }

  async #unlock(): Promise<void> {
    await this.#lock?.release();
    this.#lock = undefined;
  }

  async #storedName(fallback: string): Promise<string> {
    const text = await readFile(path.join(this.#folder, NAME_FILE), "utf8").catch((error: unknown) => {
      if (isMissing(error)) return "";
      throw error;
    });
    const stored = /^\P{Cc}+(?=\n$)/u.exec(text)?.[0];
    if (stored === undefined) await replaceFile(this.#folder, NAME_FILE, `${fallback}\n`);
    this.#name = stored ?? fallback;
    return this.#name;
  }

  /** Undefined if there is none that can be restored. Reads no unchanged file a second time. */
  async #latestChain(reader: FolderReader, files: readonly BackupFile[]): Promise<Chain | undefined> {
    if (files.length === 0) return undefined;
    // Fingerprints are taken first, so that a change during the verification is noticed later.
    const guard = new ChainGuard(this.#folder);
    const start = files.findLast(({ kind }) => kind === "whole")?.from ?? Infinity;
    for (const { name, from } of files) if (from >= start) await guard.add(name);
    const unchanged = this.#verified.filter(({ file }) => guard.agreesWith(this.#guard, file.name));
    this.#guard = guard;
    this.#verified = unchanged;
    try {
      return await verifyChain(reader, files, Infinity, new Map(unchanged.map((link) => [link.file.name, link])));
    } catch (error) {
      if (!(error instanceof DamageError) && !isSystemError(error)) throw error;
      // A full backup with an earlier time would hide the marks that are intact.
      if (error instanceof DamageError && error.intact)
        this.#lastAt = Math.max(this.#lastAt, Date.parse(error.intact.at));
      this.#report(`${(error as Error).message}; starting a new full backup`);
      return undefined;
    }
  }

  async #resume({ links, end }: Chain, files: readonly BackupFile[]): Promise<void> {
    // A file may be named after the last mark and have no mark itself. It is replaced.
    const next = fileName(end.mark.at, "changes");
    const needsFile = end.file.kind === "whole" || (end.file.name !== next && files.some(({ name }) => name === next));
    this.#verified = needsFile ? links : links.slice(0, -1);
    const finished = new Set(this.#verified.map(({ file }) => file.name));
    for (const { name } of files) if (!finished.has(name)) this.#guard.remove(name);
    this.#lastAt = Math.max(this.#lastAt, timeOf(end));
    this.#cursor = end.mark.cursor;
    if (needsFile) return await this.#beginFile(end.mark);
    this.#writer = await FileWriter.resume(this.#folder, end);
    await syncFolder(this.#folder); // the last follower may have died right after a rename
    this.#fileBeganAt = end.file.from;
  }

  async #writeMark(writer: FileWriter, mark: Mark): Promise<void> {
    const isFull = writer.kind === "whole";
    this.#lastAt = Date.parse(mark.at);
    await writer.mark(mark);
    this.#cursor = mark.cursor;
    if (isFull) this.#startChain();
    else if (hourOf(this.#lastAt) === hourOf(this.#fileBeganAt)) return;
    await writer.close();
    await this.#beginFile(mark);
    await appendFile(path.join(this.#folder, writer.name), TRAILER, { flag: constants.O_WRONLY | constants.O_APPEND });
    await this.#guard.add(writer.name);
  }

  #startChain(): void {
    this.#guard = new ChainGuard(this.#folder);
    this.#verified = [];
  }

  async #beginFile(mark: Mark): Promise<void> {
    this.#writer = await FileWriter.create(this.#folder, "changes");
    await this.#writer.mark(mark);
    this.#fileBeganAt = Date.parse(mark.at);
  }

  #checkClock(): void {
    const behindMs = this.#lastAt - Date.now();
    if (behindMs <= 0) this.#isClockBehind = false;
    if (behindMs <= CLOCK_TOLERANCE_MS || this.#isClockBehind) return;
    this.#isClockBehind = true;
    this.#report(
      `the clock was set back: it is ${durationText(behindMs)} behind the last mark. Changes are still saved, ` +
        "but their marks have times that are too late. Restore them with --at now",
    );
  }

  /** @param now By the clock, and not by the marks: those stay ahead after it was set back. */
  #startMerge(lock: FolderLock, now: number): void {
    if (this.#keepMs === Infinity || this.#merge || hourOf(now) === this.#mergeHour) return;
    const isFirst = this.#mergeHour === undefined;
    this.#mergeHour = hourOf(now);
    const before = now - this.#keepMs;
    const stop = new AbortController();
    this.#hasMergeFailed = false;
    const ended = mergeOldFiles({ folder: this.#folder, lock, guard: this.#guard, signal: stop.signal }, before)
      .catch((error: Error) => {
        this.#hasMergeFailed = true;
        if (!stop.signal.aborted) this.#report(`cannot merge old files, so they are kept: ${error.message}`);
      })
      .finally(() => (this.#merge = undefined));
    this.#merge = { stop, ended, isFirst };
  }
}

function hourOf(time: number): number {
  return Math.floor(time / HOUR_MS);
}

/** Makes a new folder durable. @param created The topmost directory that `mkdir` has created. */
async function syncParents(folder: string, created: string): Promise<void> {
  for (let child = path.resolve(folder); child.length >= path.resolve(created).length; child = path.dirname(child))
    await syncFolder(path.dirname(child)).catch(() => {}); // a parent need not be readable
}
