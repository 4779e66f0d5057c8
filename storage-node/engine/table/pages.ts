// Reads the table's file without LMDB, which trusts its pages, and ends the process with a signal
// if one is damaged. This reader checks every offset, so damage only leaves a hole in its output.
//
// The file is a copy-on-write B+ tree. Two header pages name the roots of the last two
// transactions, and a transaction overwrites no page that either of them reaches. So a snapshot is
// valid until the next transaction after the running one begins.
//
// This is the layout of lmdb-js 3.5 on a little-endian machine. Check it against mdb.c whenever
// lmdb is upgraded.

import { closeSync, openSync, readSync } from "node:fs";
import { partitionPoint } from "../../../shared/binary-search.ts";
import { fstatSync } from "../../../shared/process/stat-calls.ts";
import { isIoError } from "../wal/files.ts";

/** `main` lists the three databases of the table, and `free` the unused pages. */
export type TreeName = "registers" | "going" | "meta" | "main" | "free";

export interface Tree {
  readonly root: number;
  /** 0 if it is empty. */
  readonly depth: number;
  /** Branches and leaves. */
  readonly nodePages: number;
  /** Those of values that do not fit into a leaf. */
  readonly overflowPages: number;
}

export interface Item {
  readonly key: Buffer;
  /** A lookup would not find it here, so it may come from a page that is no longer in use. */
  readonly isStray: boolean;
  /** Undefined if the value cannot be read. */
  readonly value: () => Buffer | undefined;
}

/** A damaged page. Its items that still seem readable follow. */
export interface Hole {
  readonly page?: number;
  readonly fault: string;
}

export interface WalkOptions {
  /** Inclusive. */
  readonly from?: Buffer | undefined;
  /** Exclusive. */
  readonly to?: Buffer | undefined;
  readonly reverse?: boolean | undefined;
  /** Gets each run of pages that is read, and the transaction that has written it. */
  readonly visit?: (first: number, count: number, txn: number) => void;
}

interface Node {
  readonly key: Buffer;
  readonly flags: number;
  /** In a leaf, the size of the value. In a branch, the low bits of the child's page number. */
  readonly size: number;
  readonly valueAt: number;
  readonly isStray: boolean;
}

interface Page {
  readonly bytes: Buffer;
  readonly nodes: readonly Node[];
  readonly fault: string | undefined;
}

/** A subtree, and the keys that its parent assigns to it. */
interface Subtree {
  readonly name: TreeName;
  readonly page: number;
  readonly depth: number;
  readonly low: Buffer | undefined;
  readonly high: Buffer | undefined;
  readonly isStray: boolean;
}

/** The size of a page number or a transaction id. */
export const WORD = process.arch === "arm" || process.arch === "ia32" ? 4 : 8;
/**
 * Positions in the head of a page, after its number. An overflow page has its length in `lower`.
 */
export const HEAD = { txn: WORD, kind: 2 * WORD + 2, lower: 2 * WORD + 4, upper: 2 * WORD + 6 } as const;
export const PAGE_HEAD_BYTES = 2 * WORD + 8;
const KIND = { branch: 1, leaf: 2, overflow: 4 } as const;
/** A node begins with its size (4), flags (2) and the size of its key (2). */
const NODE_HEAD_BYTES = 8;
const NODE_FLAG = { overflow: 1, database: 2 } as const;
/** In place of a large value: its first page, its transaction, and its number of pages. */
const OVERFLOW_LINK_BYTES = 3 * WORD;
export const HEADER_PAGES = 2;
const CACHED_PAGES_MAX = 64;

/** Opens the file when it is first read. */
export class TableFile {
  readonly #path: string;
  #descriptor: number | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  get size(): number {
    return fstatSync(this.#open()).size;
  }

  /** Undefined if the file ends before, or the disk cannot read it. */
  read(at: number, count: number): Buffer | undefined {
    const bytes = Buffer.allocUnsafe(count);
    try {
      for (let done = 0; done < count;) {
        const read = readSync(this.#open(), bytes, done, count - done, at + done);
        if (read === 0) return undefined;
        done += read;
      }
    } catch (error) {
      if (isIoError(error)) return undefined;
      throw error;
    }
    return bytes;
  }

  /** For a file that is about to lose its name. */
  open(): void {
    this.#open();
  }

  /** The next read opens it again. */
  close(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor);
    this.#descriptor = undefined;
  }

  #open(): number {
    return (this.#descriptor ??= openSync(this.#path, "r"));
  }
}

/** The pages of one transaction. */
export class Pages {
  readonly #file: TableFile;
  readonly pageBytes: number;
  readonly lastPage: number;
  readonly txn: number;
  readonly #cache = new Map<number, Page>();

  constructor(file: TableFile, { pageBytes, lastPage, txn }: Pick<Pages, "pageBytes" | "lastPage" | "txn">) {
    this.#file = file;
    this.pageBytes = pageBytes;
    this.lastPage = lastPage;
    this.txn = txn;
  }

  /** The items of a key range in order, and the holes that may hide some of them. */
  *walk(name: TreeName, { root, depth }: Tree, options: WalkOptions = {}): Generator<Item | Hole, void> {
    if (depth > 0)
      yield* this.#walk({ name, page: root, depth, low: undefined, high: undefined, isStray: false }, options);
  }

  *#walk(subtree: Subtree, options: WalkOptions): Generator<Item | Hole, void> {
    const { name, page: number, depth } = subtree;
    const page = this.#page(name, number, depth > 1);
    const { bytes, nodes } = page;
    const outer = [nodes[depth > 1 ? 1 : 0], nodes.length > 1 || depth === 1 ? nodes.at(-1) : undefined];
    const isMisplaced = outer.some((node) => node && !isWithin(name, node.key, subtree.low, subtree.high));
    const fault = page.fault ?? (isMisplaced ? "has keys that belong elsewhere" : undefined);
    if (fault !== undefined) yield { page: number, fault: `page ${number} ${fault}` };
    else options.visit?.(number, 1, wordAt(bytes, HEAD.txn));
    const [start, end] = fault === undefined ? placesOf(name, nodes, depth > 1, options) : [0, nodes.length];
    for (let step = 0; step < end - start; step++) {
      const place = options.reverse === true ? end - 1 - step : start + step;
      const node = nodes[place] as Node;
      const isStray = subtree.isStray || node.isStray;
      if (depth > 1) {
        const child = childOf(subtree, nodes, place);
        if (overlaps(name, child, options)) yield* this.#walk({ ...child, isStray }, options);
      } else if (fault === undefined || isWithin(name, node.key, options.from, options.to)) {
        const isOutside = fault !== undefined && !isWithin(name, node.key, subtree.low, subtree.high);
        yield { key: node.key, isStray: isStray || isOutside, value: () => this.#value(bytes, node, options) };
      }
    }
  }

  /** The items of a page that no walk has reached. None if it is no sound leaf. */
  orphansIn(number: number): Item[] {
    const { bytes, nodes, fault } = this.#page("registers", number, false);
    const item = (node: Node): Item => ({ key: node.key, isStray: true, value: () => this.#value(bytes, node, {}) });
    return fault === undefined ? nodes.map(item) : [];
  }

  #value(leaf: Buffer, { flags, size, valueAt }: Node, { visit }: WalkOptions): Buffer | undefined {
    if (flags !== NODE_FLAG.overflow) return leaf.subarray(valueAt, valueAt + size);
    const [first, count] = [wordAt(leaf, valueAt), wordAt(leaf, valueAt + 2 * WORD)];
    const isInFile = first >= HEADER_PAGES && first + count - 1 <= this.lastPage;
    if (!isInFile || PAGE_HEAD_BYTES + size > count * this.pageBytes) return undefined;
    const head = this.#file.read(first * this.pageBytes, PAGE_HEAD_BYTES);
    if (!head || !this.#isPage(head, first, KIND.overflow) || head.readUInt32LE(HEAD.lower) !== count) return undefined;
    if (wordAt(leaf, valueAt + WORD) > this.txn) return undefined;
    visit?.(first, count, wordAt(head, HEAD.txn));
    return this.#file.read(first * this.pageBytes + PAGE_HEAD_BYTES, size);
  }

  #isPage(bytes: Buffer, number: number, kind: number): boolean {
    return wordAt(bytes, 0) === number && wordAt(bytes, HEAD.txn) <= this.txn && bytes.readUInt16LE(HEAD.kind) === kind;
  }

  #page(name: TreeName, number: number, isBranch: boolean): Page {
    const cacheKey = isBranch ? -number : number;
    const known = this.#cache.get(cacheKey);
    if (known) return known;
    const isInFile = number >= HEADER_PAGES && number <= this.lastPage;
    const bytes = isInFile ? this.#file.read(number * this.pageBytes, this.pageBytes) : undefined;
    if (!bytes) return { bytes: Buffer.alloc(0), nodes: [], fault: "is missing or unreadable" };
    const page = parsePage(name, bytes, isBranch, this.#isPage(bytes, number, isBranch ? KIND.branch : KIND.leaf));
    if (this.#cache.size >= CACHED_PAGES_MAX) this.#cache.clear();
    this.#cache.set(cacheKey, page);
    return page;
  }
}

/** Offsets of nodes grow from the page's head, and the nodes from its end. */
function parsePage(name: TreeName, bytes: Buffer, isBranch: boolean, hasRightHead: boolean): Page {
  const offsetsEnd = PAGE_HEAD_BYTES + bytes.readUInt16LE(HEAD.lower);
  const nodesStart = PAGE_HEAD_BYTES + bytes.readUInt16LE(HEAD.upper);
  const nodes: Node[] = [];
  const seen = new Set<number>();
  let isSound = offsetsEnd > PAGE_HEAD_BYTES && offsetsEnd <= nodesStart && offsetsEnd % 2 === 0;
  let filled = 0;
  for (let place = PAGE_HEAD_BYTES; place + 2 <= Math.min(offsetsEnd, bytes.length); place += 2) {
    const at = PAGE_HEAD_BYTES + bytes.readUInt16LE(place);
    const node = seen.has(at)
      ? undefined
      : parseNode(name, bytes, { at, isBranch, isStray: !hasRightHead || at < nodesStart });
    seen.add(at);
    isSound &&= node !== undefined && at >= nodesStart;
    if (!node) continue;
    nodes.push(node);
    filled += 2 * Math.ceil((endOf(node, isBranch) - at) / 2);
  }
  if (!hasRightHead) return { bytes, nodes, fault: "is not the page that belongs there" };
  if (!isSound || filled !== bytes.length - nodesStart) return { bytes, nodes, fault: "has a broken layout" };
  // The first key of a branch is not used.
  const isSorted = nodes.every(
    (node, place) => place <= Number(isBranch) || order(name, (nodes[place - 1] as Node).key, node.key) < 0,
  );
  return { bytes, nodes, fault: isSorted ? undefined : "has its keys out of order" };
}

function parseNode(
  name: TreeName,
  bytes: Buffer,
  { at, isBranch, isStray }: { readonly at: number; readonly isBranch: boolean; readonly isStray: boolean },
): Node | undefined {
  if (at + NODE_HEAD_BYTES > bytes.length) return undefined;
  const flags = bytes.readUInt16LE(at + 4);
  const valueAt = at + NODE_HEAD_BYTES + bytes.readUInt16LE(at + 6);
  const node = {
    key: bytes.subarray(at + NODE_HEAD_BYTES, valueAt),
    flags,
    size: bytes.readUInt32LE(at),
    valueAt,
    isStray,
  };
  const hasKnownFlags = isBranch || (name === "main" ? flags === NODE_FLAG.database : flags <= NODE_FLAG.overflow);
  return hasKnownFlags && endOf(node, isBranch) <= bytes.length ? node : undefined;
}

function endOf({ flags, size, valueAt }: Node, isBranch: boolean): number {
  if (isBranch) return valueAt;
  return valueAt + (flags === NODE_FLAG.overflow ? OVERFLOW_LINK_BYTES : size);
}

/** Its bounds stay within those of its parent, whatever the parent's keys are. */
function childOf(parent: Subtree, nodes: readonly Node[], place: number): Subtree {
  const { name, depth, low, high } = parent;
  const { key, size, flags } = nodes[place] as Node;
  const next = nodes[place + 1]?.key;
  return {
    ...parent,
    page: WORD === 8 ? size + flags * 2 ** 32 : size,
    depth: depth - 1,
    low: place === 0 || (low && order(name, key, low) < 0) ? low : key,
    high: !next || (high && order(name, next, high) > 0) ? high : next,
  };
}

/** The nodes of a sorted page that a range covers: the first, and the one after the last. */
function placesOf(
  name: TreeName,
  nodes: readonly Node[],
  isBranch: boolean,
  { from, to }: WalkOptions,
): [number, number] {
  const firstFrom = (key: Buffer): number =>
    partitionPoint(nodes, (node) => order(name, node.key, key) < 0, Number(isBranch));
  return [from ? firstFrom(from) - Number(isBranch) : 0, to ? firstFrom(to) : nodes.length];
}

function overlaps(name: TreeName, { low, high }: Subtree, { from, to }: WalkOptions): boolean {
  return (!low || !to || order(name, low, to) < 0) && (!high || !from || order(name, from, high) < 0);
}

function isWithin(name: TreeName, key: Buffer, from: Buffer | undefined, to: Buffer | undefined): boolean {
  return (!from || order(name, key, from) >= 0) && (!to || order(name, key, to) < 0);
}

/** The keys of the free list are numbers of transactions. */
function order(name: TreeName, a: Buffer, b: Buffer): number {
  return name === "free" && a.length === WORD && b.length === WORD ? wordAt(a, 0) - wordAt(b, 0) : a.compare(b);
}

/** Exact up to 2⁵³, which no page number or transaction reaches. */
export function wordAt(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at) + (WORD === 8 ? bytes.readUInt32LE(at + 4) * 2 ** 32 : 0);
}

export function signedWordAt(bytes: Buffer, at: number): number {
  return WORD === 8 ? bytes.readUInt32LE(at) + bytes.readInt32LE(at + 4) * 2 ** 32 : bytes.readInt32LE(at);
}

export function isHole(found: Item | Hole): found is Hole {
  return "fault" in found;
}
