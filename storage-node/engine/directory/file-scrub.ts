// The part of a scrub (table/scrub.ts) that covers the other files of a running engine: the log,
// `format.json`, and the copy of the state record.
//
// The engine still knows what they should contain, so it repairs them without a replica. It
// rewrites the small files, and replaces a damaged log by a checkpoint. That waits until the table
// is checked, because LMDB must not write into a damaged one. Only damage that it cannot repair is
// reported to the leader.

import { closeSync, constants, fsyncSync, ftruncateSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { identityOf } from "../../../shared/process/data-directory.ts";
import { clearTimeout, setTimeout, sleep } from "../../../shared/process/timers.ts";
import { createForOwner } from "../../../shared/process/ownership.ts";
import { hasReplicas } from "../control-state.ts";
import type { Check } from "../table/check.ts";
import type { Damage } from "../table/damage.ts";
import { STATE_FILE, TABLE_FILE } from "../table/files.ts";
import { encodeMeta } from "../table/format.ts";
import { checkLog } from "../wal/check.ts";
import { systemCode } from "../wal/files.ts";
import { segmentName, segmentNumber, type Segments } from "../wal/segments.ts";
import type { Wal } from "../wal/wal.ts";
import { type EngineParts, TABLE_DIRECTORY } from "./data-directory.ts";
import type { DiskSpace } from "./disk-space.ts";
import { FORMAT_FILE } from "./format-file.ts";
import { healingFolders } from "./set-aside.ts";

const FORMAT_BYTES_MAX = 4096;
const POLL_MS = 10;

interface FileScrubOptions {
  readonly directory: string;
  readonly parts: EngineParts;
  readonly wal: Wal;
  readonly segments: Segments;
  readonly space: DiskSpace;
  readonly isOpen: () => boolean;
  /** Begins one, unless one is running. */
  readonly checkpoint: () => void;
}

export class FileScrub {
  readonly #options: FileScrubOptions;
  /** As the start has left it. Undefined if it could not be read. */
  readonly #format: Buffer | undefined;
  readonly #tableIdentity: string | undefined;
  /** Small files that are damaged, and could not be written. */
  readonly #unrepaired = new Set<string>();
  #logFault = "";
  /** Since the log was found damaged. */
  #isTableChecked = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: FileScrubOptions) {
    this.#options = options;
    this.#tableIdentity = this.#identity();
    try {
      this.#format = this.#readFormat();
      // The findings were moved aside, too. The disk is the same, so the alert still has to fire.
      const aside = this.#format && healingFolders(options.directory).at(-1);
      if (aside) options.parts.table.scrub.report(`the damaged files stay in ${aside} until this node has healed`);
    } catch (error) {
      if (systemCode(error) === undefined) throw error;
    }
  }

  get lastBatch(): number {
    return this.#options.wal.lastBatch;
  }

  get isLogDamaged(): boolean {
    const { segments, parts } = this.#options;
    return segments.damagedUpTo > parts.table.logged.applied;
  }

  /** Whether the log is damaged, and nothing stands in the way of a checkpoint. */
  get isSaving(): boolean {
    const { isOpen, space, parts } = this.#options;
    const { isConnected, scrub } = parts.table;
    return this.isLogDamaged && isOpen() && isConnected && !scrub.findings.isFrozen && space.admission !== "nothing";
  }

  /** What it cannot repair now. */
  get findings(): Damage[] {
    const found = [...this.#unrepaired].map((name): Damage => ({ kind: "state", text: `${name} is unreadable` }));
    if (!this.isLogDamaged || this.isSaving) return found;
    // N13: all keys can be read, but a copy that a restart would lose must not cover another node.
    return [{ kind: hasReplicas(this.#options.parts.control) ? "slot" : "structure", text: this.#logFault }, ...found];
  }

  /** @throws an error of the system */
  *check(): Check<void> {
    const { directory, parts, wal, segments } = this.#options;
    const { files, table, recovered } = parts;
    const { readPart } = files;
    if (!readPart) return;
    this.#checkSmallFiles();
    segments.checkPrepared();
    const last = wal.lastBatch;
    for (;;) {
      const { logged } = table;
      const fault = yield* checkLog({
        read: (segment, offset, count) => readPart(join(directory, segmentName(segment)), offset, count),
        segments: segments.needed.filter((number) => number > logged.applied),
        after: logged.batch,
        last,
        recovered: recovered.segment,
        isAtRest: () => wal.lastBatch === last && !wal.isBusy,
      });
      if (fault === undefined) return;
      // Otherwise a checkpoint has ended meanwhile, and may have recycled that segment.
      if (logged === table.logged) return this.#found(fault);
    }
  }

  /** A segment that recovery would need is gone. @returns false if the engine has to stop (N10) */
  deleted(name: string): boolean {
    const { wal, segments, space, parts } = this.#options;
    const number = segmentNumber(name) as number;
    if (number === segments.needed.at(-1)) {
      if (space.stopsLog) return false;
      wal.roll();
    }
    if (number <= Math.max(segments.damagedUpTo, parts.table.logged.applied)) return true;
    this.#found(`${name} was deleted`);
    parts.table.scrub.hurry();
    return true;
  }

  /** Call it when the table is checked. If the disk is full, it continues once there is room. */
  saveLog(): void {
    this.#isTableChecked = true;
    this.#keepSaving();
  }

  /** Resolves when a damaged log is replaced, or cannot be. */
  async saved(): Promise<void> {
    while (this.isSaving) await sleep(POLL_MS);
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #found(fault: string): void {
    const { directory, segments, parts } = this.#options;
    const isNew = !this.isLogDamaged;
    segments.markDamaged();
    if (!isNew) return;
    this.#logFault = `${fault} (its data is in memory until the process ends)`;
    this.#isTableChecked = false;
    parts.table.scrub.report(
      `the log in ${directory} is damaged: ${fault}. Its data is still in memory, and a checkpoint saves it if the table is intact and the disk has room. Otherwise take a backup before this process ends`,
    );
    this.#keepSaving();
  }

  #keepSaving(): void {
    const { isOpen, checkpoint, parts } = this.#options;
    this.stop();
    if (!this.isLogDamaged || !isOpen()) return;
    this.#timer = setTimeout(() => this.#keepSaving(), parts.limits.spaceRetryMs);
    // While it saves, the timer keeps the process alive, whose memory has the only intact copy.
    if (!this.isSaving) this.#timer.unref();
    else if (this.#isTableChecked) checkpoint();
  }

  #checkSmallFiles(): void {
    const { table } = this.#options.parts;
    // The directory was replaced, so the files are those of another node.
    if (this.#identity() !== this.#tableIdentity) return;
    this.#unrepaired.clear();
    if (this.#format && this.#readFormat()?.equals(this.#format) === false) this.#rewrite(FORMAT_FILE, this.#format);
    const meta = table.hasLostStateCopy() ? table.readState().meta : undefined;
    if (meta) this.#rewrite(join(TABLE_DIRECTORY, STATE_FILE), encodeMeta(meta));
  }

  #rewrite(name: string, bytes: Buffer): void {
    const { directory, parts } = this.#options;
    const path = join(directory, name);
    try {
      overwrite(path, bytes);
      parts.table.scrub.report(`${path} was damaged or missing, and is repaired`);
    } catch (error) {
      this.#unrepaired.add(name);
      parts.table.scrub.report(`${path} is damaged or missing, and cannot be written (${(error as Error).message})`);
    }
  }

  #readFormat(): Buffer | undefined {
    const { directory, parts } = this.#options;
    return parts.files.readPart?.(join(directory, FORMAT_FILE), 0, FORMAT_BYTES_MAX);
  }

  #identity(): string | undefined {
    return identityOf(join(this.#options.parts.table.directory, TABLE_FILE));
  }
}

/** In place, because that needs no space, and the old content is useless. */
function overwrite(path: string, bytes: Buffer): void {
  createForOwner(path);
  const descriptor = openSync(path, constants.O_WRONLY | constants.O_CREAT, 0o600);
  try {
    writeFileSync(descriptor, bytes);
    ftruncateSync(descriptor, bytes.length);
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
