// Copies the table into a new file, which has no free pages, and renames that into place.
// Compaction demands that every slot's summary is equal in the copy. Salvage copies what is intact,
// and keeps the old file.
//
// The state record stays the same, so the log replays over either file, and a kill leaves one of
// them. The index and the summaries are computed again.

import { existsSync, realpathSync } from "node:fs";
import { copyFile, link } from "node:fs/promises";
import { dirname, join } from "node:path";
import { SLOTS } from "../../../shared/limits.ts";
import { toggle } from "../../../shared/model/hash.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { removeDirectory, removeFile, renameFile, syncDirectory } from "../../../shared/process/file-system.ts";
import { nextIteration } from "../../../shared/process/timers.ts";
import { createForOwner, ownerFor } from "../../../shared/process/ownership.ts";
import { lstatSync } from "../../../shared/process/stat-calls.ts";
import type { EngineLimits } from "../engine.ts";
import {
  addContribution,
  emptySummary,
  isSameSummary,
  type MutableSummary,
  type SlotCounts,
  type SlotSummary,
  totalOf,
} from "../slot-summary.ts";
import { damageText } from "./damage.ts";
import { checkFiles, SCRUB_FILE, TABLE_FILE } from "./files.ts";
import { isIntact, NEVER, type TableMeta, type TableRegister, uncheckedRegister } from "./format.ts";
import { PageSet, runsIn } from "./free-list.ts";
import { GuardedTable } from "./guarded-table.ts";
import { isHole, type Item } from "./pages.ts";
import type { Snapshot } from "./snapshot.ts";
import type { TableChange, TableSizes } from "./table.ts";

/** In the table's directory. A start deletes it. */
const COPY_DIRECTORY = "copy";
const BATCH_CHANGES_MAX = 10_000;
const SLICE_MS = 10;
/** A register takes about this much more than its key and value, with its entry in the index. */
const REGISTER_BYTES = 100;
/** Appended records fill a leaf almost completely. */
const LEAF_FACTOR = 1.2;
/** The summaries, and three versions of the state record. */
const FIXED_BYTES = 1024 * 1024;

export interface RebuildOptions {
  readonly limits: EngineLimits;
  readonly meta: TableMeta;
  /** Those that the table has stored. */
  readonly summaries: readonly SlotSummary[];
  /** Salvage: the path at which the old file stays. */
  readonly keepAs?: string | undefined;
  /** Called every few milliseconds with the share that is done. It may throw to give up. */
  readonly progress: (done: number) => void;
}

/** What salvage has not copied of a slot. */
export interface Loss {
  readonly slot: number;
  /** The keys of damaged records, as they are in the file. The damage may have changed them. */
  readonly keys: readonly string[];
  /** Further values that the slot's summary counts. */
  readonly unnamed: number;
  /** An intact key beside a damaged page. */
  readonly near?: string;
}

/** About the size of a copy. */
export function copyBytes({ leaves, large }: TableSizes, { keys, tombstones, bytes }: SlotCounts): number {
  const inLeaves = Math.max(0, bytes - large) + REGISTER_BYTES * (keys + tombstones);
  // A large value leaves up to half of its pages empty, so it hides some of the small ones.
  return FIXED_BYTES + large + Math.max(LEAF_FACTOR * inLeaves, Math.min(leaves, large) / 2);
}

/** The table's file, and the folder for its copy. A symbolic link may lead to another disk. */
export function placesOf(directory: string): { readonly file: string; readonly copy: string } {
  const named = join(directory, TABLE_FILE);
  if (!existsSync(named) || !lstatSync(named).isSymbolicLink())
    return { file: named, copy: join(directory, COPY_DIRECTORY) };
  const file = realpathSync(named);
  return { file, copy: `${file}.holdfast-${COPY_DIRECTORY}` };
}

export function removeUnfinishedCopy(directory: string): Promise<void> {
  const { copy } = placesOf(directory);
  return existsSync(copy) ? removeDirectory(copy) : Promise.resolve();
}

/**
 * @param table LMDB must not have it open.
 * @throws Error if the copy differs, or what `progress` throws. The old file is then unchanged.
 */
export async function rebuild(table: GuardedTable, options: RebuildOptions): Promise<Loss[]> {
  const { directory } = table;
  const { file, copy: target } = placesOf(directory);
  try {
    await removeUnfinishedCopy(directory);
    // A link may lead to the table of a third user, which must not change hands.
    const isLinked = dirname(file) !== directory;
    await checkFiles(target, isLinked && ownerFor(directory) ? lstatSync(file) : undefined);
    const losses = await writeCopy(table.snapshot, target, options);
    table.release();
    const { keepAs } = options;
    if (keepAs !== undefined) {
      await link(file, keepAs).catch(() => {
        createForOwner(keepAs);
        return copyFile(file, keepAs);
      });
      await syncDirectory(join(keepAs, ".."));
    }
    // The findings belong to the old file.
    await removeFile(join(directory, SCRUB_FILE));
    await renameFile(join(target, TABLE_FILE), file);
    await syncDirectory(dirname(file));
    table.scrub.replaced();
    return losses;
  } finally {
    await removeUnfinishedCopy(directory);
  }
}

async function writeCopy(source: Snapshot, directory: string, options: RebuildOptions): Promise<Loss[]> {
  const { limits, meta, summaries, keepAs, progress } = options;
  const target = new GuardedTable(directory, () => {});
  try {
    target.connect(limits);
    const copy = new Copy(source, target, options);
    await copy.addAll();
    if (keepAs !== undefined) await copy.addStrays();
    const differs = (slot: number): boolean =>
      !isSameSummary(copy.summaries[slot] as SlotSummary, summaries[slot] as SlotSummary);
    const different = [...summaries.keys()].filter(differs);
    if (keepAs === undefined && different.length > 0) throw new Error(`slot ${different[0]} differs in the copy`);
    await copy.finish({ ...meta, indexed: true });
    await target.scrub.checkAll((slots) => progress((1 + slots / SLOTS) / 2));
    if (!target.scrub.findings.isEmpty)
      throw new Error(`the copy is damaged: ${damageText(target.scrub.findings.all)}`);
    return different.map((slot) => copy.lossIn(slot));
  } finally {
    await target.close();
  }
}

interface IntactRecord {
  readonly slot: number;
  readonly key: Buffer;
  readonly value: Buffer;
  readonly register: TableRegister;
}

class Copy {
  readonly summaries: MutableSummary[] = Array.from({ length: SLOTS }, emptySummary);
  readonly #source: Snapshot;
  readonly #target: GuardedTable;
  readonly #options: RebuildOptions;
  readonly #damagedKeys = new Map<number, string[]>();
  readonly #near = new Map<number, string>();
  #changes: TableChange[] = [];
  #bytes = 0;
  #sliceEnd = 0;

  constructor(source: Snapshot, target: GuardedTable, options: RebuildOptions) {
    this.#source = source;
    this.#target = target;
    this.#options = options;
  }

  /** Copies the intact records that are where they belong. */
  async addAll(): Promise<void> {
    let last: Buffer | undefined;
    let isAfterHole = false;
    for (const found of this.#source.walk("registers")) {
      if (isHole(found)) {
        if (last) this.#noteNear(last);
        isAfterHole = true;
        continue;
      }
      const record = intactRecord(found);
      if (!record) this.#noteDamaged(found.key);
      else if (!found.isStray && (!last || last.compare(record.key) < 0)) {
        last = record.key;
        if (isAfterHole) this.#noteNear(last);
        isAfterHole = false;
        this.#add(record);
      }
      if (this.#needsPause) await this.#pause((last?.readUInt16BE(0) ?? 0) / SLOTS / 2);
    }
    await this.#commit();
  }

  /**
   * A damaged branch can hide or misplace a whole subtree, or lead to a page with deleted keys. The
   * strays of a slot are the right ones if they complete its summary.
   */
  async addStrays(): Promise<void> {
    const sums = new Map<number, MutableSummary>();
    await this.#eachStray(({ slot, register }) => {
      const sum = sums.get(slot) ?? emptySummary();
      sums.set(slot, sum);
      addContribution(sum, register, 1);
    });
    const isCompleted = ([slot, strays]: readonly [number, SlotSummary]): boolean => {
      const placed = this.summaries[slot] as SlotSummary;
      const sum = { ...totalOf([placed, strays]), digest: toggle(placed.digest, strays.digest) };
      return isSameSummary(sum, this.#options.summaries[slot] as SlotSummary);
    };
    const slots = new Set([...sums].filter(isCompleted).map(([slot]) => slot));
    if (slots.size > 0) await this.#eachStray((record) => slots.has(record.slot) && this.#add(record));
    await this.#commit();
  }

  async #eachStray(take: (record: IntactRecord) => unknown): Promise<void> {
    for (const item of strays(this.#source)) {
      const record = item && intactRecord(item);
      if (record) take(record);
      if (this.#needsPause) await this.#pause(1 / 2);
    }
  }

  async finish(meta: TableMeta): Promise<void> {
    const summaries = [...this.summaries.entries()].filter(([, { keys, tombstones }]) => keys + tombstones > 0);
    await this.#target.commit({ summaries, meta });
  }

  lossIn(slot: number): Loss {
    const isLost = (key: string): boolean => this.#target.version(slot, key) === undefined;
    const keys = (this.#damagedKeys.get(slot) ?? []).filter(isLost);
    const missing = (this.#options.summaries[slot]?.keys ?? 0) - (this.summaries[slot]?.keys ?? 0);
    const near = this.#near.get(slot);
    return { slot, keys, unnamed: Math.max(0, missing - keys.length), ...(near !== undefined && { near }) };
  }

  #add({ slot, key, value, register }: IntactRecord): void {
    addContribution(this.summaries[slot] as MutableSummary, register, 1);
    this.#changes.push({ key, value, oldRemovableFrom: NEVER });
    this.#bytes += key.length + value.length;
  }

  #noteNear(key: Buffer): void {
    const name = key.toString("utf8", 2);
    if (!isJournal(name)) this.#near.set(key.readUInt16BE(0), name);
  }

  #noteDamaged(key: Buffer): void {
    if (key.length <= 2) return;
    const keys = this.#damagedKeys.get(key.readUInt16BE(0)) ?? [];
    this.#damagedKeys.set(key.readUInt16BE(0), keys);
    keys.push(key.toString("utf8", 2));
  }

  get #isBatchFull(): boolean {
    return this.#changes.length >= BATCH_CHANGES_MAX || this.#bytes >= this.#options.limits.transactionBytesMax;
  }

  get #needsPause(): boolean {
    return this.#isBatchFull || monotonicMs() >= this.#sliceEnd;
  }

  async #pause(done: number): Promise<void> {
    this.#options.progress(done);
    await (this.#isBatchFull ? this.#commit() : nextIteration());
    this.#sliceEnd = monotonicMs() + SLICE_MS;
  }

  async #commit(): Promise<void> {
    const changes = this.#changes;
    [this.#changes, this.#bytes] = [[], 0];
    if (changes.length > 0) await this.#target.commit({ changes });
  }
}

/**
 * The items that no lookup finds: misplaced ones, and those of leaves that are neither reached nor
 * free. Undefined stands for other work, so that the caller can pause.
 */
function* strays(source: Snapshot): Iterable<Item | undefined> {
  const known = new PageSet();
  let hasHole = false;
  for (const found of source.walk("registers", { visit: (first, count) => known.add([first, count]) })) {
    if (!isHole(found)) yield found.isStray ? found : undefined;
    else if (found.page !== undefined && found.page * source.pageBytes < source.fileBytes) known.add([found.page, 1]);
    hasHole ||= isHole(found);
  }
  if (!hasHole) return;
  for (const found of source.walk("free"))
    for (const run of (!isHole(found) && runsIn(found, source)) || []) known.add(run);
  for (let page = 0; page * source.pageBytes < source.fileBytes; page++) {
    if (known.countIn([page, 1]) === 0) yield* source.orphansIn(page);
    yield undefined;
  }
}

function intactRecord({ key, value: read }: Item): IntactRecord | undefined {
  const value = read();
  const register =
    value && key.length >= 2 && isIntact(key, value) && uncheckedRegister(key.toString("utf8", 2), value);
  return register ? { slot: key.readUInt16BE(0), key, value, register } : undefined;
}
