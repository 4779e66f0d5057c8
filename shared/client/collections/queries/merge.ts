// Reads the entries of one or several groups in one order: a k-way merge of their scans (I9).
//
// Each group first supplies a small share of the wanted entries. Then only those groups are read
// further that could still have one of them. So a page of 200 groups does not cost 200 pages.
import { SCAN_LIMIT_MAX } from "../../../limits.ts";
import { compareKeys, endOfPrefix } from "../../../model/record.ts";
import type { Store } from "../store/store.ts";
import type { ListOptions } from "../model/types.ts";
import { type Scanner, textOf } from "../store/views.ts";
import type { Range } from "./ranges.ts";

/** The entries that all groups together read ahead, and the most that one `take` returns. */
const MERGED_ENTRIES_MAX = 10_000;

type Options = Pick<ListOptions, "reverse" | "timeoutMs" | "signal">;

export interface IndexEntry {
  readonly sortKey: string;
  readonly id: string;
}

export interface EntryPage {
  readonly entries: readonly IndexEntry[];
  readonly isLast: boolean;
}

interface GroupScan {
  readonly prefix: string;
  cursor: string | undefined;
  /** The last sort key that the scan has returned. */
  position: string | undefined;
}

export class Merge {
  /** The groups without an entry in the range. Complete after the first `take`. */
  readonly emptyPrefixes: string[] = [];
  readonly #store: Store;
  readonly #scanner: Scanner;
  readonly #range: Range;
  readonly #options: Options;
  #unfinished: GroupScan[];
  #buffer: IndexEntry[] = [];

  constructor(store: Store, scanner: Scanner, range: Range, options: Options) {
    this.#store = store;
    this.#scanner = scanner;
    this.#range = range;
    this.#options = options;
    this.#unfinished = [...range.prefixes].map((prefix) => ({ prefix, cursor: undefined, position: undefined }));
  }

  /** The next entries. A record that is in several groups has one. */
  async take(wanted: number): Promise<EntryPage> {
    const size = Math.min(wanted, MERGED_ENTRIES_MAX);
    for (let behind = this.#behind(size); behind.length > 0; behind = this.#behind(size)) {
      const share = Math.min(1 + (2 * size) / behind.length, MERGED_ENTRIES_MAX / this.#unfinished.length);
      const pageKeys = Math.min(Math.ceil(share), size, SCAN_LIMIT_MAX);
      await Promise.all(behind.map((scan) => this.#advance(scan, pageKeys)));
      this.#unfinished = this.#unfinished.filter(({ cursor }) => cursor !== undefined);
      if (this.#range.prefixes.size > 1) this.#sort();
    }
    const entries = this.#buffer.splice(0, size);
    return { entries, isLast: this.#buffer.length + this.#unfinished.length === 0 };
  }

  /** Passes over the next entries, or all that are left. */
  async skip(wanted: number): Promise<{ readonly count: number; readonly last: IndexEntry | undefined }> {
    let count = 0;
    let last: IndexEntry | undefined;
    for (;;) {
      const { entries, isLast } = await this.take(wanted - count);
      count += entries.length;
      last = entries.at(-1) ?? last;
      if (isLast || count === wanted) return { count, last };
    }
  }

  /** The scans that may still find one of the next `size` entries. */
  #behind(size: number): GroupScan[] {
    const last = this.#buffer[size - 1];
    return this.#unfinished.filter(
      ({ position }) => !last || position === undefined || this.#compare(position, last.sortKey) < 0,
    );
  }

  async #advance(scan: GroupScan, pageKeys: number): Promise<void> {
    const { prefix, cursor } = scan;
    const { reverse, timeoutMs, signal } = this.#options;
    const from = this.#boundIn(prefix, this.#range.from);
    const to = this.#range.to && this.#boundIn(prefix, this.#range.to);
    const request = { prefix, from, to, reverse, values: true, pageKeys, cursor, timeoutMs, signal };
    const page = await this.#scanner.scanPage(request);
    for (const entry of page.entries) {
      scan.position = entry.key.slice(prefix.length);
      this.#buffer.push({ sortKey: scan.position, id: textOf(entry) });
    }
    scan.cursor = page.cursor;
    if (scan.cursor === undefined && scan.position === undefined) this.emptyPrefixes.push(prefix);
  }

  /** A cursor of one group may be too long for a key of another. A shorter one is equivalent. */
  #boundIn(prefix: string, bound: string): string {
    if (this.#range.prefixes.size === 1 || this.#store.fits(prefix + bound)) return bound;
    let start = "";
    for (const character of bound) {
      if (!this.#store.fits(prefix + start + character)) break;
      start += character;
    }
    return endOfPrefix(start) ?? "";
  }

  #sort(): void {
    const sorted = this.#buffer.sort((one, other) => this.#compare(one.sortKey, other.sortKey));
    this.#buffer = sorted.filter(({ sortKey }, place) => sortKey !== sorted[place + 1]?.sortKey);
  }

  #compare(one: string, other: string): number {
    return this.#options.reverse ? compareKeys(other, one) : compareKeys(one, other);
  }
}
