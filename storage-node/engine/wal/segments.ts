// The segment files of the write-ahead log. The next one is always preallocated with zeros, so that
// later writes change no file metadata, and a full disk is detected before a write needs the space.
// Once a segment is checkpointed, its file is recycled or deleted.
//
// File names: `log-0000000007`, and `preparing-log-0000000008` while it is being filled.

import { join } from "node:path";
import { assert } from "../../../shared/assert.ts";
import type { DiskSpace } from "../directory/disk-space.ts";
import type { EngineLimits } from "../engine.ts";
import { type DurableFile, type FileLayer, failIfStuck, isNoSpace, systemCode } from "./files.ts";
import { emptySegment, HEADER_BYTES } from "./format.ts";

/** One write of preallocation. It is small, because the log's own writes queue behind it. */
const ZEROS = Buffer.alloc(512 * 1024);

class ClosedError extends Error {}

export interface SegmentFile {
  readonly number: number;
  readonly bytes: number;
}

/** A segment that is open for writing. */
export interface Segment extends SegmentFile {
  readonly file: DurableFile;
}

export function segmentName(number: number): string {
  return `log-${String(number).padStart(10, "0")}`;
}

/** Undefined if the name is not that of a segment. */
export function segmentNumber(name: string): number | undefined {
  const match = /^log-(\d{10})$/.exec(name);
  return match ? Number(match[1]) : undefined;
}

export function isPreparing(name: string): boolean {
  return name.startsWith("preparing-");
}

interface SegmentsOptions {
  readonly files: FileLayer;
  readonly directory: string;
  readonly limits: EngineLimits;
  readonly space: DiskSpace;
  /** Number of the next segment. */
  readonly next: number;
  /** Segments on disk with records that are not in the table yet. */
  readonly used: readonly SegmentFile[];
  /** The prepared segment was damaged or deleted, and is replaced. */
  readonly replaced: (path: string) => void;
  readonly failed: (error: Error) => void;
}

export class Segments {
  readonly #options: SegmentsOptions;
  /** The current segment, and older ones with records that the table lacks. The oldest is first. */
  readonly #used: SegmentFile[];
  /** Files that can be reused. */
  readonly #spare: SegmentFile[] = [];
  #next: number;
  #bytes: number;
  #prepared: Promise<Segment | undefined>;
  #damagedUpTo = 0;
  #wanted = 0;
  /** The table has the records up to this segment. */
  #applied = 0;
  #closed = false;
  #waitsForSpace = true;

  constructor(options: SegmentsOptions) {
    this.#options = options;
    this.#used = [...options.used];
    this.#next = options.next;
    this.#bytes = options.limits.segmentBytesFirst;
    this.#prepared = this.#prepare();
  }

  /** Disk space that the next checkpoints will free: all segments except the current one. */
  get releasableBytes(): number {
    return this.#used.slice(0, -1).reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** The segments with records that the table lacks. */
  get needed(): number[] {
    return this.#used.map(({ number }) => number).filter((number) => number > this.#applied);
  }

  get neededFiles(): string[] {
    return this.needed.map(segmentName);
  }

  /** The last segment that was in use when damage was found. */
  get damagedUpTo(): number {
    return this.#damagedUpTo;
  }

  /** None of the segments in use will be recycled. */
  markDamaged(): void {
    this.#damagedUpTo = this.#used.at(-1)?.number ?? 0;
  }

  /** Replaces the next segment if it was damaged or deleted. It may wait for months. */
  checkPrepared(): void {
    if (this.#wanted > 0 || this.#closed) return; // it is being taken
    this.#prepared = this.#prepared.then((segment) =>
      segment && this.#isDamaged(segment) ? this.#replace(segment) : segment,
    );
  }

  #isDamaged({ number }: Segment): boolean {
    const { files, directory } = this.#options;
    try {
      const terminator = files.readPart?.(join(directory, segmentName(number)), 0, HEADER_BYTES);
      return terminator?.equals(emptySegment(number)) === false;
    } catch {
      return false; // too many open files, for example
    }
  }

  async #replace(segment: Segment): Promise<Segment | undefined> {
    const { directory, replaced } = this.#options;
    // The new file takes the same name, so these only free space.
    await segment.file.close().catch(() => {});
    await this.#remove(segment).catch(() => {});
    const next = await this.#prepare();
    if (next) replaced(join(directory, segmentName(next.number)));
    return next;
  }

  /** Returns the next segment, of at least `bytes`. Undefined if the engine was closed. */
  async take(bytes: number): Promise<Segment | undefined> {
    this.checkPrepared();
    this.#wanted = bytes;
    let segment = await this.#prepared;
    while (segment) {
      this.#used.push(segment);
      this.#next = segment.number + 1;
      if (segment.bytes >= bytes) break;
      // It stays empty. Recovery accepts an empty segment.
      await segment.file.close();
      segment = await (this.#prepared = this.#prepare());
    }
    this.#wanted = 0;
    if (!segment) return undefined;
    this.#bytes = Math.min(this.#bytes * 4, this.#options.limits.segmentBytesMax);
    this.#prepared = this.#prepare();
    return segment;
  }

  /** Frees the segments up to this number: the table has their records. */
  async release(applied: number): Promise<void> {
    this.#applied = applied;
    for (let [file] = this.#used; file && file.number <= applied; [file] = this.#used) {
      await this.#free(file);
      this.#used.shift();
    }
    await this.#options.files.syncDirectory(this.#options.directory);
  }

  async #free(file: SegmentFile): Promise<void> {
    const { limits, space } = this.#options;
    const kept = this.#spare.reduce((sum, { bytes }) => sum + bytes, 0);
    const useful =
      file.bytes === limits.segmentBytesMax && kept + file.bytes <= limits.walBytesMax && space.checkpointScale === 1;
    if (useful && file.number > this.#damagedUpTo) this.#spare.push(file);
    else await this.#remove(file);
  }

  async #remove(file: SegmentFile): Promise<void> {
    await this.#options.files.remove(join(this.#options.directory, segmentName(file.number)));
  }

  /** The process ends: if the disk is full, `take` gives up within a second. */
  stopWaiting(): void {
    this.#waitsForSpace = false;
  }

  async close(): Promise<void> {
    this.#closed = true;
    const segment = await this.#prepared;
    await segment?.file.close();
  }

  /** Prepares the next segment. Waits while the disk is full, and reports any other failure. */
  async #prepare(): Promise<Segment | undefined> {
    const { space } = this.#options;
    while (!this.#closed) {
      try {
        if (space.checkpointScale < 1) await this.#removeSpare();
        const segment = (await this.#reuse()) ?? (await this.#create());
        space.writeSucceeded("log");
        await space.check();
        return segment;
      } catch (error) {
        if (error instanceof ClosedError) return undefined;
        if (!isNoSpace(error)) {
          this.#options.failed(error as Error);
          return undefined;
        }
      }
      space.diskWasFull("log");
      await this.#freeSpace();
      if (!this.#waitsForSpace) return undefined;
      await space.retryLater();
    }
    return undefined;
  }

  /** Deletes files that were kept for reuse. */
  async #freeSpace(): Promise<void> {
    const { files, directory } = this.#options;
    await files.remove(join(directory, `preparing-${segmentName(this.#next)}`));
    await this.#removeSpare();
  }

  async #removeSpare(): Promise<void> {
    for (let file = this.#spare.pop(); file; file = this.#spare.pop()) await this.#remove(file);
  }

  get #size(): number {
    const { limits, space } = this.#options;
    // While space is tight, a large segment would use up the reserve. Most batches fit in this one.
    const usual = space.checkpointScale < 1 ? Math.min(this.#bytes, 2 * limits.batchBytesMax) : this.#bytes;
    return Math.max(usual, this.#wanted);
  }

  async #reuse(): Promise<Segment | undefined> {
    const { files, directory } = this.#options;
    const index = this.#spare.findIndex(({ bytes }) => bytes >= this.#size);
    const spare = index < 0 ? undefined : this.#spare.splice(index, 1)[0];
    if (!spare) return undefined;
    const path = join(directory, segmentName(spare.number));
    const file = await files.open(path, { create: false }).catch((error: unknown) => {
      if (systemCode(error) !== "ENOENT") throw error;
    });
    if (!file) return undefined;
    await this.#write(file, emptySegment(this.#next), 0);
    await this.#publish(segmentName(spare.number));
    return { number: this.#next, bytes: spare.bytes, file };
  }

  async #create(): Promise<Segment> {
    const { files, directory } = this.#options;
    const bytes = this.#size;
    const name = `preparing-${segmentName(this.#next)}`;
    const file = await files.open(join(directory, name), { create: true });
    try {
      await this.#writeZeros(file, bytes);
      if (this.#closed) throw new ClosedError("the engine is closing");
      await this.#write(file, emptySegment(this.#next), 0);
      await this.#publish(name);
    } catch (error) {
      await file.close();
      throw error;
    }
    return { number: this.#next, bytes, file };
  }

  async #publish(name: string): Promise<void> {
    const { files, directory, limits } = this.#options;
    const renamed = files.rename(join(directory, name), join(directory, segmentName(this.#next)));
    await failIfStuck("a rename in the log", renamed, limits.stuckMs);
    await failIfStuck("a sync of the log's directory", files.syncDirectory(directory), limits.stuckMs);
  }

  async #writeZeros(file: DurableFile, bytes: number): Promise<void> {
    assert(bytes >= HEADER_BYTES, "a segment holds at least its terminator");
    for (let offset = 0; offset < bytes && !this.#closed; offset += ZEROS.length) {
      await this.#write(file, ZEROS.subarray(0, Math.min(ZEROS.length, bytes - offset)), offset);
    }
  }

  #write(file: DurableFile, bytes: Buffer, offset: number): Promise<void> {
    return failIfStuck("preparing a segment of the log", file.write(bytes, offset), this.#options.limits.stuckMs);
  }
}
