// Checkpointing: writes an immutable memtable to the table, slot by slot, in bounded transactions.
// Each transaction also stores the summaries of its slots. The last one stores the control state
// and how much of the log the table now has. After a crash in between, the log is simply replayed
// over what was already written.
//
// Usually there is no hurry, and the log uses the same disk. So a checkpoint that is ahead of
// schedule writes small transactions and pauses between them, and puts do not notice it. It is
// ahead if it will be done long before the next memtable is full.
//
// If the disk is full or the table is frozen, the checkpoint waits: log and memory have everything.
// A transaction that LMDB refuses is retried once, after a scrub.
// Any other failure stops the node (N10).

import { assert } from "../../../shared/assert.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { nextIteration, sleep } from "../../../shared/process/timers.ts";
import { type Body, RecordWriter } from "../codec.ts";
import type { DiskSpace } from "../directory/disk-space.ts";
import type { EngineLimits } from "../engine.ts";
import type { Memtable } from "../memtable/memtable.ts";
import type { Entry } from "../memtable/register-row.ts";
import type { RegisterStore } from "../register-store.ts";
import { addContribution, emptySummary, type MutableSummary } from "../slot-summary.ts";
import { NEVER, type TableMeta, writeTableKey, writeTableValue } from "./format.ts";
import { type GuardedTable, isRefusedTransaction } from "./guarded-table.ts";
import type { TableChange, TableCommit } from "./table.ts";

/** LMDB copies whole pages, so a transaction needs at least this multiple of its records' size. */
const PAGES_FACTOR = 4;
/** Registers to write between deadline checks. */
const REGISTERS_AT_ONCE = 16;
/** Longest time slice before yielding to other requests. */
const SLICE_MS = 2;
/** The same once the active memtable is half full. If it fills up, all writes are refused. */
const HURRIED_SLICE_MS = 8;
const HURRIED_BACKLOG = 0.5;
/**
 * A checkpoint should be done when the next memtable is this full. With 0.25, three nodes on one
 * disk leave clients a fifth of their usual puts meanwhile; with 0.5 it is half, and the mean is
 * the same.
 */
const DONE_BY_BACKLOG = 0.5;
/** Size of a small transaction, compared with a full one. */
const SMALL_TRANSACTION = 1 / 4;
/** Pause after a small transaction, compared with its duration. */
const REST_FACTOR = 3;
const REST_MS_MAX = 100;

/** `newest` is only known when all registers have been written. */
export type CheckpointMeta = Omit<TableMeta, "newest">;

export interface CheckpointOptions {
  readonly table: GuardedTable;
  readonly registers: RegisterStore;
  /** Summaries of the table's slots. The checkpoint updates them. */
  readonly summaries: MutableSummary[];
  readonly space: DiskSpace;
  readonly limits: EngineLimits;
  /** How full the next memtable and its log are, from 0 to 1. Can exceed 1. */
  readonly backlog: () => number;
  /** Milliseconds of a monotonic clock. */
  readonly now: () => number;
  /** For tests: called after each durable transaction. */
  readonly committed?: () => Promise<void>;
}

/** Changes for the next transaction. All keys and values are in one buffer. */
class ChangeBatch {
  readonly writer = new RecordWriter(256 * 1024);
  readonly summaries = new Map<number, MutableSummary>();
  /** Where the changes are in the buffer. A removal has no value. */
  readonly #places: {
    readonly start: number;
    readonly keyEnd: number;
    readonly end: number;
    readonly oldRemovableFrom: number;
  }[] = [];

  get length(): number {
    return this.#places.length;
  }

  /** @param body Undefined to remove the register. */
  put(
    slot: number,
    name: string,
    body: Body | undefined,
    { leftOut, oldRemovableFrom }: { readonly leftOut: boolean; readonly oldRemovableFrom: number },
  ): void {
    const { writer } = this;
    const start = writer.length;
    writeTableKey(writer, slot, name);
    const keyEnd = writer.length;
    if (body) writeTableValue(writer, start, { body, leftOut });
    this.#places.push({ start, keyEnd, end: writer.length, oldRemovableFrom });
  }

  remove(key: Buffer, oldRemovableFrom: number): void {
    const { writer } = this;
    const start = writer.length;
    writer.reserve(key.length);
    writer.bytes(key);
    this.#places.push({ start, keyEnd: writer.length, end: writer.length, oldRemovableFrom });
  }

  /** Call this only when the transaction is complete. The buffer may move while it grows. */
  changes(): TableChange[] {
    const { buffer } = this.writer;
    return this.#places.map(({ start, keyEnd, end, oldRemovableFrom }) => ({
      key: buffer.subarray(start, keyEnd),
      value: end > keyEnd ? buffer.subarray(keyEnd, end) : undefined,
      oldRemovableFrom,
    }));
  }
}

export class Checkpoint {
  readonly #options: CheckpointOptions;
  #transaction = new ChangeBatch();
  #committing: Promise<void> = Promise.resolve();
  #sliceStart = 0;
  /** Progress, in registers plus slots: one slot may have most of the registers. */
  #done = 0;
  #total = 1;
  #startedAt = Number.NEGATIVE_INFINITY;
  /** Time between the starts of the last two checkpoints. Infinite for the first. */
  #periodMs = Number.POSITIVE_INFINITY;
  #lastCommitMs = 0;
  #stopped = false;

  constructor(dependencies: CheckpointOptions) {
    this.#options = dependencies;
  }

  /** The share that is written, from 0 to 1. */
  get progress(): number {
    return this.#done / this.#total;
  }

  /** Makes `run` reject if it waits. The log has everything, so nothing is lost. */
  stop(): void {
    this.#stopped = true;
  }

  /**
   * Writes all registers of a memtable, and then `meta`.
   * @throws the error of the table, or CheckpointStopped after `stop`
   */
  async run(memtable: Memtable, meta: CheckpointMeta): Promise<void> {
    this.#transaction = new ChangeBatch();
    const { now } = this.#options;
    this.#periodMs = now() - this.#startedAt;
    this.#startedAt = now();
    this.#sliceStart = monotonicMs();
    this.#done = 0;
    this.#total = SLOTS + memtable.size;
    for (let slot = 0; slot < SLOTS; slot++) {
      if (memtable.hasChanges(slot)) await this.#writeSlot(slot, memtable);
      this.#done++;
    }
    await this.#flush({ ...meta, newest: this.#options.registers.newestInTable });
    await this.#committing;
  }

  async #writeSlot(slot: number, memtable: Memtable): Promise<void> {
    if (memtable.wiped(slot)) await this.#wipe(slot);
    const entries = memtable.order.of(slot);
    for (let next = 0; next < entries.length; next += REGISTERS_AT_ONCE) {
      const some = entries.slice(next, next + REGISTERS_AT_ONCE);
      memtable.prefetch(some);
      for (const entry of some) {
        this.#add(slot, entry, memtable);
        this.#done++;
        if (this.#isFull) await this.#flushAndRest();
      }
      await this.#yield();
    }
  }

  /** True if the transaction is large enough to be committed. */
  get #isFull(): boolean {
    const { limits, space } = this.#options;
    const { length, writer } = this.#transaction;
    // A transaction copies each page that it changes. On a nearly full disk it must not change
    // many.
    const share = this.#isAhead || space.checkpointScale < 1 ? SMALL_TRANSACTION : 1;
    return length >= limits.transactionOperationsMax * share || writer.length >= limits.transactionBytesMax * share;
  }

  /**
   * True if the checkpoint will probably be done in time. Never on a nearly full disk: the log that
   * it will free is needed soon.
   */
  get #isAhead(): boolean {
    const { backlog: gathered, now, space } = this.#options;
    if (space.checkpointScale < 1) return false;
    const elapsed = (now() - this.#startedAt) / this.#periodMs;
    return this.progress > Math.max(gathered(), elapsed) / DONE_BY_BACKLOG;
  }

  async #flushAndRest(): Promise<void> {
    await this.#flush();
    if (!this.#isAhead || this.#stopped) return;
    await this.#committing;
    await sleep(Math.min(REST_MS_MAX, REST_FACTOR * this.#lastCommitMs));
    this.#sliceStart = monotonicMs();
  }

  /** Yields to the event loop when the time slice is over. */
  async #yield(): Promise<void> {
    const slice = this.#options.backlog() > HURRIED_BACKLOG ? HURRIED_SLICE_MS : SLICE_MS;
    if (monotonicMs() - this.#sliceStart < slice) return;
    await nextIteration();
    this.#sliceStart = monotonicMs();
  }

  #add(slot: number, entry: Entry, memtable: Memtable): void {
    const { before, after } = this.#options.registers.replaceInTable(slot, entry);
    const summary = this.#summary(slot);
    if (before) addContribution(summary, before, -1);
    if (after) addContribution(summary, after, 1);
    if (before || after)
      this.#transaction.put(slot, memtable.key(entry), after ? memtable.body(entry) : undefined, {
        leftOut: after !== null && after.digest === undefined,
        oldRemovableFrom: before?.removableFrom ?? NEVER,
      });
  }

  #summary(slot: number): MutableSummary {
    const summary = this.#options.summaries[slot];
    assert(summary !== undefined, "a slot is within range");
    this.#transaction.summaries.set(slot, summary);
    return summary;
  }

  /**
   * Removes everything that the table has of a slot. When a node joins, all slots are wiped, so an
   * empty one must not need a transaction of its own. After a crash in between, the replayed log
   * wipes the slot again.
   */
  async #wipe(slot: number): Promise<void> {
    const { table, summaries } = this.#options;
    summaries[slot] = emptySummary();
    this.#summary(slot);
    for (let page = table.keys(slot, undefined); page.length > 0; page = table.keys(slot, page.at(-1)?.[0])) {
      for (const [key, oldRemovableFrom] of page) this.#transaction.remove(key, oldRemovableFrom);
      if (this.#isFull) await this.#flushAndRest();
      await this.#yield();
    }
  }

  /**
   * Starts to commit the collected changes once the previous commit has ended. The caller collects
   * the next transaction concurrently.
   */
  async #flush(meta?: TableMeta): Promise<void> {
    const chunk = this.#transaction;
    this.#transaction = new ChangeBatch();
    // Copies, because the next transaction changes them while this one may have to wait.
    const summaries = [...chunk.summaries].map(([slot, summary]) => [slot, { ...summary }] as const);
    const commit = { changes: chunk.changes(), summaries };
    await this.#committing;
    this.#committing = this.#commit(meta ? { ...commit, meta } : commit);
    // The failure is reported where the promise is awaited: before the next commit, or at the end.
    this.#committing.catch(() => undefined);
  }

  async #commit(commit: TableCommit): Promise<void> {
    const { table, space, limits, committed } = this.#options;
    const startedAt = monotonicMs();
    let wasRefused = false;
    for (;;) {
      if (this.#stopped) throw new CheckpointStopped("the engine is closing");
      try {
        if (await table.commit(commit)) break;
        await space.retryLater();
      } catch (error) {
        if (isRefusedTransaction(error)) {
          const text = `LMDB has refused a transaction (${error.message})`;
          // A table that takes no checkpoint has to be replaced, whatever the cause is.
          if (wasRefused) table.scrub.add({ kind: "structure", text: `${text}, also after a scrub` });
          else table.scrub.distrust(text);
          wasRefused = true;
          continue;
        }
        const needed = PAGES_FACTOR * limits.transactionBytesMax;
        if (!(await space.isCauseOf(error, needed))) throw error;
        space.diskWasFull("table");
        await space.waitFor(needed);
      }
    }
    this.#lastCommitMs = monotonicMs() - startedAt;
    space.writeSucceeded("table");
    await committed?.();
  }
}

/** The engine was closed while a checkpoint waited. */
export class CheckpointStopped extends Error {}
