// One committed state of the table's file: its header, and the roots of its trees.
//
// If the newest header is damaged, the older one stands in. That loses nothing, because the log is
// only released after a transaction that changes no register (`Table.commit`).

import {
  HEAD,
  HEADER_PAGES,
  type Hole,
  isHole,
  type Item,
  PAGE_HEAD_BYTES,
  Pages,
  signedWordAt,
  type TableFile,
  type Tree,
  type TreeName,
  type WalkOptions,
  WORD,
  wordAt,
} from "./pages.ts";

const MAGIC = 0xbe_ef_c0_de;
const LAYOUT_VERSION = 2;
const HEADER_KIND = 8;
const TREE_BYTES = 8 + 5 * WORD;
const TREES_AT = PAGE_HEAD_BYTES + 8 + 2 * WORD;
/** Positions in a header page. The padding and flags of the free list are those of the whole file. */
const AT = {
  magic: PAGE_HEAD_BYTES,
  version: PAGE_HEAD_BYTES + 4,
  free: TREES_AT,
  pageBytes: TREES_AT,
  flags: TREES_AT + 4,
  main: TREES_AT + TREE_BYTES,
  lastPage: TREES_AT + 2 * TREE_BYTES,
  txn: TREES_AT + 2 * TREE_BYTES + WORD,
} as const;
const HEADER_BYTES = AT.txn + WORD;
/** LMDB takes the page size of the machine that creates the file. */
const PAGE_SIZES = [4096, 8192, 16_384, 32_768, 65_536];
const DEPTH_MAX = 32;
const DATABASES: readonly string[] = ["registers", "going", "meta"] satisfies TreeName[];
const EMPTY: Tree = { root: 0, depth: 0, nodePages: 0, overflowPages: 0 };

type Trees = Readonly<Partial<Record<TreeName, Tree>>>;

export class Snapshot {
  /** Undefined if neither header leads to the trees. */
  readonly #pages: Pages | undefined;
  readonly #trees: Trees = {};
  /** What is wrong with the headers. */
  readonly fault: string | undefined;
  readonly fileBytes: number;

  /** @throws an error of the system, but none for damage */
  constructor(file: TableFile) {
    this.fileBytes = file.size;
    const headers = readHeaders(file).toSorted((a, b) => wordAt(b, AT.txn) - wordAt(a, AT.txn));
    let isWhole = isPair(headers);
    for (const header of headers) {
      const layout = { pageBytes: header.readUInt32LE(AT.pageBytes), lastPage: wordAt(header, AT.lastPage) };
      const pages = new Pages(file, { ...layout, txn: wordAt(header, AT.txn) });
      const trees = readTrees(pages, header);
      isWhole &&= trees !== undefined;
      if (!trees) continue;
      this.#pages = pages;
      this.#trees = trees;
      break;
    }
    this.fault = isWhole ? undefined : "the file's header is damaged";
  }

  /** Whether nothing at all can be read. */
  get isLost(): boolean {
    return this.#pages === undefined;
  }

  get txn(): number {
    return this.#pages?.txn ?? 0;
  }

  get pageBytes(): number {
    return this.#pages?.pageBytes ?? 1;
  }

  /** Up to the last page that was ever used. The file may end before free ones. */
  get bytes(): number {
    return this.#pages ? (this.#pages.lastPage + 1) * this.pageBytes : this.fileBytes;
  }

  get usedBytes(): number {
    return this.#pages ? usedPages(this.#trees) * this.pageBytes : this.fileBytes;
  }

  tree(name: TreeName): Tree {
    return this.#trees[name] ?? EMPTY;
  }

  /** See `Pages.walk`. */
  walk(name: TreeName, options?: WalkOptions): Iterable<Item | Hole> {
    return this.#pages?.walk(name, this.tree(name), options) ?? [{ fault: "the file has no readable header" }];
  }

  /** See `Pages.orphansIn`. */
  orphansIn(page: number): Item[] {
    return this.#pages?.orphansIn(page) ?? [];
  }
}

/** Those that have the constants of a header. */
function readHeaders(file: TableFile): Buffer[] {
  const read = (number: number, pageBytes: number): Buffer[] => {
    const bytes = file.read(number * pageBytes, HEADER_BYTES);
    if (bytes?.readUInt32LE(AT.magic) !== MAGIC || bytes.readUInt16LE(AT.version) !== LAYOUT_VERSION) return [];
    const isHeader = wordAt(bytes, 0) === number && bytes.readUInt16LE(HEAD.kind) === HEADER_KIND;
    return isHeader && bytes.readUInt32LE(AT.pageBytes) === pageBytes ? [bytes] : [];
  };
  const all = (pageBytes: number): Buffer[] => [...read(0, pageBytes), ...read(1, pageBytes)];
  let found: Buffer[] = [];
  for (const pageBytes of PAGE_SIZES) if (found.length < HEADER_PAGES) found = [...found, ...all(pageBytes)];
  return found;
}

/** Transactions alternate between the two pages. A new file has transaction 0 in both. */
function isPair([newer, older]: readonly Buffer[]): boolean {
  if (!newer || !older) return false;
  const txn = wordAt(newer, AT.txn);
  const hasSameSettings = [AT.version + 2, AT.flags].every((at) => newer.readUInt16LE(at) === older.readUInt16LE(at));
  return hasSameSettings && (txn === 0 || (txn - 1 === wordAt(older, AT.txn) && txn % 2 === wordAt(newer, 0)));
}

/** Undefined if they are damaged. A database that is missing was never created. */
function readTrees(pages: Pages, header: Buffer): Trees | undefined {
  const [free, main] = [treeAt(header, AT.free), treeAt(header, AT.main)];
  if (!free || !main || header.readUInt16LE(AT.main + 4) !== 0) return undefined;
  const trees: Record<string, Tree> = { free, main };
  let isCurrent = true as boolean; // each transaction rewrites the list of databases
  const visit = (_first: number, _count: number, txn: number): void => void (isCurrent &&= txn === pages.txn);
  for (const found of pages.walk("main", main, { visit })) {
    if (isHole(found)) return undefined;
    const name = found.key.toString("latin1").replace(/\0$/, "");
    const value = found.value();
    const tree = value?.length === TREE_BYTES && value.readUInt16LE(4) === 0 ? treeAt(value, 0) : undefined;
    if (!tree || !DATABASES.includes(name)) return undefined;
    trees[name] = tree;
  }
  return isCurrent && usedPages(trees) <= pages.lastPage + 1 ? trees : undefined;
}

/** Padding (4), flags (2), depth (2), then a word each: three counts of pages, entries, root. */
function treeAt(bytes: Buffer, at: number): Tree | undefined {
  const depth = bytes.readUInt16LE(at + 6);
  const hasRoot = signedWordAt(bytes, at + 8 + 4 * WORD) !== -1;
  if (depth > DEPTH_MAX || hasRoot !== depth > 0) return undefined;
  const [branches = 0, leaves = 0, overflowPages = 0, , root = 0] = [0, 1, 2, 3, 4].map((place) =>
    wordAt(bytes, at + 8 + place * WORD),
  );
  return { root, depth, nodePages: branches + leaves, overflowPages };
}

function usedPages(trees: Trees): number {
  return Object.values(trees).reduce((sum, tree) => sum + tree.nodePages + tree.overflowPages, HEADER_PAGES);
}
