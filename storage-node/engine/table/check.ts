// Checks the table's file: the layout and order of its pages, the checksum of each register, each
// slot against its stored summary and its index entries, and that no page in use is also free.
//
// The checks are generators that yield often, and checkpoints may run whenever they do. So no
// transaction stays open, which would keep LMDB from reusing pages. A check continues in the next
// snapshot after its last key. If the slot has changed meanwhile, its sums prove nothing.

import { crc32 } from "node:zlib";
import { SLOTS } from "../../../shared/limits.ts";
import { quotedKey } from "../../../shared/text.ts";
import { addContribution, emptySummary, isSameSummary, type SlotSummary } from "../slot-summary.ts";
import { type Damage, lostKeys } from "./damage.ts";
import {
  AT_ANY_TIME,
  decodeMeta,
  decodeSummary,
  isIntact,
  META_KEY,
  NEVER,
  slotKey,
  summaryKey,
  tableKeyAfter,
  uncheckedRegister,
} from "./format.ts";
import { PageSet, runsIn } from "./free-list.ts";
import { type Hole, isHole, type Item, type TreeName, type WalkOptions, WORD } from "./pages.ts";
import type { Snapshot } from "./snapshot.ts";

export interface CheckedTable {
  /** The same object for as long as no transaction begins or ends. */
  readonly snapshot: () => Snapshot;
  /** Whether a header may be half written. */
  readonly isCommitting: () => boolean;
  /** Whether the log deletes the whole slot. A checkpoint does that in several steps. */
  readonly isWiped: (slot: number) => boolean;
  /** Whether the index has all tombstones. */
  readonly isIndexed: () => boolean;
}

export type Check<Result> = Generator<void, Result>;

/** How far a check has come in its slot. */
export interface SlotCursor {
  after: Buffer | undefined;
  /** It has passed a hole, which a check that resumes here would miss. */
  hasHole?: boolean;
}

/** Work between two yields, in bytes. An item counts as this much more than it has. */
const STEP_BYTES = 16 * 1024;
const ITEM_BYTES = 256;
/** A slot with more damaged records counts as one that has lost keys. */
const DAMAGED_VALUES_MAX = 16;
/** Pages that lmdb-js may have leaked before it ever wrote them. */
const UNWRITTEN_PAGES_MAX = 64;

/** What the registers and the index of a slot add up to. */
class Sums {
  readonly intact = emptySummary();
  /** Includes the damaged records, as far as they can be parsed. */
  readonly all = emptySummary();
  /** Of the first damaged records. */
  readonly damagedKeys: string[] = [];
  hasDamagedRecord = false;
  hasUnreadableRecord = false;
  /** 0 if the index has exactly the entries that the registers need. */
  index = 0;
  /** A hole among the registers. */
  hole: string | undefined;
  /** A fault that hides no register. */
  fault: string | undefined;
}

export class TableCheck {
  readonly #table: CheckedTable;
  #free = new PageSet();
  /** A page that is older than this and in use cannot have been free since. */
  #freeSince = 0;
  #conflict: string | undefined;

  constructor(table: CheckedTable) {
    this.#table = table;
  }

  /** Everything that belongs to no slot. Run it before the slots, which need its list of free pages. */
  *file(): Check<Damage[]> {
    const headerFault = this.#table.isCommitting() ? undefined : this.#table.snapshot().fault;
    const faults = [headerFault, yield* this.#readFreeList(), this.#lengthFault()];
    for (const name of ["main", "free"] as const)
      faults.push(yield* this.#read(name, {}, (item) => item.value()?.length ?? 0));
    const { hole, item } = this.#find("meta", META_KEY);
    const bytes = item?.value();
    faults.push(hole, bytes ? undefined : "the state record is missing", this.#takeConflict());
    const texts = faults.filter((text) => text !== undefined);
    if (texts.length > 0) return texts.map((text) => ({ kind: "structure", text }));
    return decodeMeta(bytes as Buffer) ? [] : [{ kind: "state", text: "the state record fails its checksum" }];
  }

  /** @returns a fault */
  *#readFreeList(): Check<string | undefined> {
    const free = new PageSet();
    const since = this.#table.snapshot().txn;
    let isBroken = false as boolean;
    this.#free = new PageSet();
    const hole = yield* this.#read("free", {}, (item) => {
      const snapshot = this.#table.snapshot();
      const runs = runsIn(item, snapshot);
      isBroken ||= !runs;
      for (const run of runs ?? []) {
        // A page that is listed twice can be allocated twice. Only a commit moves it to another record.
        isBroken ||= snapshot.txn === since && free.countIn(run) > 0;
        free.add(run);
      }
      return 64 * (runs?.length ?? 0);
    });
    [this.#free, this.#freeSince] = [free, since];
    return hole ?? (isBroken ? "the list of free pages is damaged" : undefined);
  }

  #lengthFault(): string | undefined {
    const { bytes, fileBytes, pageBytes, txn } = this.#table.snapshot();
    if (txn !== this.#freeSince || fileBytes >= bytes) return undefined;
    const first = Math.floor(fileBytes / pageBytes);
    const count = bytes / pageBytes - first;
    return count - this.#free.countIn([first, count]) > UNWRITTEN_PAGES_MAX ? "the file is cut short" : undefined;
  }

  /**
   * @param cursor Where to begin. It follows the check.
   * @returns undefined if the slot has changed meanwhile, and what was found needs a second check
   */
  *slot(slot: number, cursor: SlotCursor = { after: undefined }): Check<Damage[] | undefined> {
    const sums = new Sums();
    const isWhole = cursor.after === undefined;
    const wasWiped = this.#table.isWiped(slot);
    const before = this.#storedSummary(slot, sums);
    // The outer slots also cover damaged keys that belong to none.
    const range = {
      from: slot === 0 ? undefined : slotKey(slot),
      to: slot === SLOTS - 1 ? undefined : slotKey(slot + 1),
    };
    sums.hole = yield* this.#read("registers", range, (item) => this.#addRegister(item, sums), cursor);
    const indexHole = yield* this.#read("going", range, ({ key }) => {
      if (key.length < 8) sums.index = Number.NaN;
      else sums.index = (sums.index - this.#indexHash(key.subarray(8), key.readUIntBE(2, 6))) % 2 ** 32;
      return key.length;
    });
    const stored = this.#storedSummary(slot, sums);
    const conflict = this.#takeConflict();
    sums.fault ??= indexHole ?? conflict;
    const fault = sums.hole ?? sums.fault;
    if (wasWiped || this.#table.isWiped(slot))
      return fault === undefined ? [] : [{ kind: "structure", slot, text: fault }];
    const isUnchanged = isWhole && (before && stored ? isSameSummary(before, stored) : before === stored);
    if (isUnchanged) return judge(slot, sums, stored);
    return fault === undefined && !sums.hasDamagedRecord ? [] : undefined;
  }

  /** @returns the bytes that it has read */
  #addRegister({ key, value: read }: Item, sums: Sums): number {
    const value = read();
    const name = key.toString("utf8", 2);
    const register = value && uncheckedRegister(name, value);
    const isWhole = value !== undefined && isIntact(key, value);
    if (!isWhole) {
      sums.hasDamagedRecord = true;
      sums.hasUnreadableRecord ||= !register || sums.damagedKeys.length === DAMAGED_VALUES_MAX;
      if (sums.damagedKeys.length < DAMAGED_VALUES_MAX) sums.damagedKeys.push(name);
    }
    if (!register) return 0;
    addContribution(sums.all, register, 1);
    if (isWhole) addContribution(sums.intact, register, 1);
    if (register.removableFrom !== NEVER)
      sums.index = (sums.index + this.#indexHash(key.subarray(2), register.removableFrom)) % 2 ** 32;
    return value.length;
  }

  #indexHash(key: Buffer, removableFrom: number): number {
    if (removableFrom === AT_ANY_TIME && !this.#table.isIndexed()) return 0;
    return crc32(key, removableFrom % 2 ** 32) + Math.floor(removableFrom / 2 ** 32);
  }

  /** Undefined if it cannot be read. A slot that was never written has none, and is empty. */
  #storedSummary(slot: number, sums: Sums): SlotSummary | undefined {
    const key = summaryKey(slot);
    const range = { from: slot === 0 ? undefined : key, to: slot === SLOTS - 1 ? META_KEY : summaryKey(slot + 1) };
    let summary: SlotSummary | undefined;
    let fault: string | undefined;
    for (const found of this.#table.snapshot().walk("meta", { ...range, visit: this.#visit })) {
      const read = isHole(found) || found.isStray || !found.key.equals(key) ? undefined : decodeSummary(found.value());
      if (!read) fault ??= isHole(found) ? found.fault : `the summary of slot ${slot} is damaged`;
      summary ??= read;
    }
    sums.fault ??= fault;
    return summary ?? (fault === undefined ? emptySummary() : undefined);
  }

  #find(name: TreeName, key: Buffer): { hole?: string; item?: Item } {
    const found: (Item | Hole)[] = [...this.#table.snapshot().walk(name, { from: key, visit: this.#visit })];
    const [item, ...others] = found.filter((each): each is Item => !isHole(each));
    const hole = found.find(isHole)?.fault;
    return { ...(hole !== undefined && { hole }), ...(item?.key.equals(key) && others.length === 0 && { item }) };
  }

  /**
   * Reads the items of a range that a lookup would find.
   * @param take Returns the bytes that it has processed.
   * @returns the first hole
   */
  *#read(
    name: TreeName,
    range: Pick<WalkOptions, "from" | "to">,
    take: (item: Item) => number,
    cursor: SlotCursor = { after: undefined },
  ): Check<string | undefined> {
    let hole: string | undefined;
    let bytes = 0;
    for (let isDone = false; !isDone;) {
      const snapshot = this.#table.snapshot();
      const from = cursor.after ? successorOf(name, cursor.after) : range.from;
      isDone = true;
      for (const found of snapshot.walk(name, { from, to: range.to, visit: this.#visit })) {
        if (isHole(found)) {
          hole ??= found.fault;
          cursor.hasHole = true;
        }
        if (isHole(found) || found.isStray) continue;
        bytes += ITEM_BYTES + take(found);
        cursor.after = found.key;
        if (bytes < STEP_BYTES) continue;
        bytes = 0;
        yield;
        isDone = this.#table.snapshot() === snapshot;
        if (!isDone) break;
      }
    }
    return hole;
  }

  readonly #visit = (first: number, count: number, txn: number): void => {
    if (txn <= this.#freeSince && this.#free.countIn([first, count]) > 0)
      this.#conflict ??= `page ${first} is in use, but listed as free`;
  };

  #takeConflict(): string | undefined {
    const conflict = this.#conflict;
    this.#conflict = undefined;
    return conflict;
  }
}

/** The keys of the free list are little-endian numbers. */
function successorOf(name: TreeName, key: Buffer): Buffer {
  if (name !== "free" || key.length !== WORD) return tableKeyAfter(key);
  const next = Buffer.from(key);
  const carried = next.findIndex((byte) => byte < 0xff);
  next.fill(0, 0, Math.max(0, carried));
  next[carried] = (next[carried] ?? 0) + 1;
  return next;
}

/**
 * The digest in a summary covers all keys and versions. So if it matches, nothing is missing, and
 * the key of a damaged record is the right one.
 */
function judge(slot: number, sums: Sums, stored: SlotSummary | undefined): Damage[] {
  const { all, intact, damagedKeys, hasDamagedRecord, hole } = sums;
  const structure = (text: string | undefined): Damage[] =>
    text === undefined ? [] : [{ kind: "structure", slot, text }];
  if (stored && !sums.hasUnreadableRecord && isSameSummary(all, stored)) {
    const values = damagedKeys.map(
      (key) => ({ kind: "value", slot, key, text: `the key ${quotedKey(key)} fails its checksum` }) as const,
    );
    const index = sums.index === 0 ? undefined : `the expiry index of slot ${slot} is wrong`;
    return [...values, ...structure(hole ?? sums.fault ?? index)];
  }
  if (hole === undefined && !hasDamagedRecord) {
    // Other registers would change both lanes of the digest.
    const isSummaryWrong = !stored || stored.digest.some((lane, place) => lane === all.digest[place]);
    if (isSummaryWrong) return structure(sums.fault ?? `the summary of slot ${slot} is damaged`);
    return [{ kind: "slot", slot, text: `slot ${slot} differs from what was written` }];
  }
  if (stored && isSameSummary(intact, stored)) return structure(hole ?? `slot ${slot} has a damaged record too many`);
  const cause = hole ?? `the record ${quotedKey(damagedKeys[0] ?? "")} fails its checksum`;
  return [lostKeys(slot, cause)];
}
