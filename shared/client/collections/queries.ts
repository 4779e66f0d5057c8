// Reads records through an index: by a unique value, or a range of a sorted one (I4, I5).
//
// Entries only point to records. A record is listed at the place that it has when it is read, so a
// move within the page does not hide it. And a result only counts if the definition was the same
// before and after its entries were read, because `prune` may have begun to delete them.
import { badRequest, KvError } from "../../errors.ts";
import { type Fields, fieldsIn } from "../../json.ts";
import { LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX } from "../../limits.ts";
import { compareKeys, nextKey } from "../../model/record.ts";
import { quotedKey } from "../../text.ts";
import type { CommitOptions } from "../options.ts";
import type { ScanPage } from "../results.ts";
import { warnWithCode } from "../warnings.ts";
import { limitsOf, scalarOf, whereOf } from "./arguments.ts";
import type { Seen } from "./definition.ts";
import {
  encodeValue,
  entriesOf,
  groupsOf,
  isCut,
  type RecordKey,
  recordKey,
  SORTED_TEXT_BYTES,
  type StoredIndex,
} from "./format.ts";
import { isWithin, type Range } from "./loops.ts";
import { RangeBounds } from "./range-bounds.ts";
import { isMeant, otherSpellings, UnusualFields } from "./values/spellings.ts";
import type { Store, StoredRecord } from "./store.ts";
import type { ListOptions, RangeOptions, RecordPage } from "./types.ts";
import { PlainView, textOf, type View } from "./views.ts";
import { firstEntries } from "./walk.ts";

/** The records on which a spelling may be confirmed. The first may be stray, or invalid. */
const WITNESSES_MAX = 8;

export interface Query {
  readonly scope: string;
  readonly name: string;
  readonly where: unknown;
  /** No other spelling is tried. */
  readonly isRespelt?: true;
}

/** A group of an index that was ready at one version of the definition. */
interface Group {
  readonly index: StoredIndex;
  /** Empty for null in a unique index, which has no entry. */
  readonly prefix: string;
  readonly version: string | undefined;
  readonly values: Fields;
}

/** A group with another spelling of a query's values, and the ids in its first entries. */
interface Guess extends Group {
  readonly ids: readonly string[];
}

interface Confirmed {
  readonly query: Query;
  readonly record: StoredRecord;
}

interface Listed extends StoredRecord {
  readonly sortKey: string;
}

export interface Page extends RecordPage<Listed> {
  readonly index: StoredIndex;
  /** Of this page and all later ones. */
  readonly range: Range;
}

export class Queries {
  readonly unusualFields: UnusualFields;
  readonly #store: Store;
  readonly #bounds: RangeBounds;
  /** Saves a query its first round trip. */
  #last: Seen | undefined;

  constructor(store: Store) {
    this.#store = store;
    this.#bounds = new RangeBounds(store);
    this.unusualFields = new UnusualFields(store.declaration);
  }

  async find(view: View, query: Query, strayVersion?: string): Promise<StoredRecord | undefined> {
    const group = await this.#group(view, query, true);
    const { index, prefix: key } = group;
    if (key === "") warnOfNull(index);
    const entry = key !== "" && this.#store.fits(key) ? await view.get(key) : undefined;
    // A second try follows a stray entry, which must not hide another spelling.
    const guesses = entry && strayVersion === undefined ? undefined : await this.#guessEntries(view, query, group);
    const [isCurrent, owner, confirmed] = await Promise.all([
      this.#isCurrent(view, group),
      entry && this.#store.ownerOf(view, index, key, recordKey(query.scope, entry.text)),
      guesses && this.#confirm(view, query, group, guesses),
    ]);
    // The value may have passed to another record between the two reads.
    if (isCurrent && (owner || !entry || entry.version === strayVersion)) return owner ?? confirmed?.record;
    return await this.find(view, query, entry?.version);
  }

  #guessEntries(view: View, query: Query, group: Group): Promise<Guess[]> {
    return this.#guess(query, group, async (key) => {
      const entry = await view.guess(key);
      return entry ? [entry.text] : [];
    });
  }

  #guessGroups(query: Query, group: Group, limits: CommitOptions): Promise<Guess[]> {
    return this.#guess(query, group, async (prefix) => {
      const entries = await firstEntries(this.#store.client, { prefix, ...limitsOf(limits) }, WITNESSES_MAX);
      return entries.map(textOf);
    });
  }

  /** Reads all other spellings concurrently, and returns those that have entries. */
  async #guess(query: Query, group: Group, idsIn: (prefix: string) => Promise<string[]>): Promise<Guess[]> {
    if (query.isRespelt) return [];
    const tried = new Set([group.prefix]);
    const reads = otherSpellings(group.index.by, group.values).map(async (values) => {
      const [prefix = ""] = groupsOf(query.scope, values, group.index);
      if (tried.has(prefix) || !this.#store.fits(prefix)) return [];
      tried.add(prefix);
      const ids = await idsIn(prefix);
      return ids.length > 0 ? [{ ...group, values, prefix, ids }] : [];
    });
    return (await Promise.all(reads)).flat();
  }

  /** The first guess that the schema confirms on one of its records. It takes one round trip. */
  async #confirm(
    view: View,
    query: Query,
    group: Group,
    guesses: readonly Guess[],
    limits: CommitOptions = {},
  ): Promise<Confirmed | undefined> {
    const { index, values } = group;
    const reads = guesses.map(async ({ prefix, ids, values: spelt }) => {
      const respelt = { ...query, where: spelt, isRespelt: true } as const;
      const named = ids.map((id) => recordKey(query.scope, id));
      let records: readonly (StoredRecord | undefined)[] = await this.#within(
        view,
        index,
        { prefix, from: "", to: undefined },
        named,
      );
      // The entries were stray, or their records have just moved.
      if (records.length === 0)
        records = index.unique ? [await this.find(view, respelt)] : (await this.list(respelt, limitsOf(limits))).items;
      const record = records.find(
        (one) => one && isMeant(this.#store.declaration.schema, index.by, one.text, values, spelt),
      );
      return record && { query: respelt, record };
    });
    const confirmed = (await Promise.all(reads)).find(Boolean);
    if (!confirmed) this.unusualFields.explainMiss(index.by, values);
    return confirmed;
  }

  async list(query: Query, options: ListOptions): Promise<Page> {
    const { client } = this.#store;
    const { limit = LIST_LIMIT_DEFAULT, reverse } = options;
    const view = new PlainView(client, options);
    const group = await this.#group(view, query, false, options.after ?? undefined);
    const range = await this.#range(query, group, options);
    const scan = { ...range, ...limitsOf(options), reverse, values: true };
    // By id, because a record that moves can be met twice. One more shows that a next page exists.
    const found = new Map<string, Listed>();
    let pageKeys = limit + 1;
    let cursor: string | undefined;
    do {
      const page = await client.scanPage({ ...scan, pageKeys, cursor });
      const named = page.entries.map((entry) => recordKey(query.scope, textOf(entry)));
      const isMiss = found.size + named.length === 0 && page.cursor === undefined;
      const guesses = isMiss ? await this.#guessGroups(query, group, options) : undefined;
      const [isCurrent, records, confirmed] = await Promise.all([
        this.#isCurrent(view, group),
        this.#within(view, group.index, scannedPart(range, page, reverse), named),
        guesses && this.#confirm(view, query, group, guesses, options),
      ]);
      if (!isCurrent || confirmed) return await this.list(confirmed?.query ?? query, options);
      for (const record of records) found.set(record.at.id, record);
      ({ cursor } = page);
      pageKeys = Math.min(2 * pageKeys, LIST_LIMIT_MAX); // to get past many stray entries
    } while (cursor !== undefined && found.size <= limit);
    const sorted = [...found.values()].sort((one, other) => compareKeys(one.sortKey, other.sortKey));
    const items = (reverse ? sorted.reverse() : sorted).slice(0, limit);
    const last = found.size > limit ? items.at(-1) : undefined;
    return { items, next: last && cursorAt(group.index, last.sortKey), index: group.index, range };
  }

  /** Reads records, and returns those whose place is now in the range. */
  async #within(view: View, index: StoredIndex, range: Range, named: readonly RecordKey[]): Promise<Listed[]> {
    const { prefix } = range;
    const values = await this.#store.readRecords(view, named);
    return named.flatMap((at, place) => {
      const text = values[place]?.text;
      if (text === undefined) return [];
      const entry = [...entriesOf(at, fieldsIn(text), [index]).keys()].find((key) => key.startsWith(prefix));
      if (entry === undefined) return [];
      const sortKey = entry.slice(prefix.length);
      return isWithin(range, sortKey) ? [{ at, text, sortKey }] : [];
    });
  }

  async count(query: Query, options: RangeOptions): Promise<number> {
    const { client } = this.#store;
    const view = new PlainView(client, options);
    const group = await this.#group(view, query, false);
    const range = await this.#range(query, group, options);
    const { count } = await client.count({ ...range, ...limitsOf(options) });
    const guesses = count === 0 ? await this.#guessGroups(query, group, options) : undefined;
    const [isCurrent, confirmed] = await Promise.all([
      this.#isCurrent(view, group),
      guesses && this.#confirm(view, query, group, guesses, options),
    ]);
    return isCurrent && !confirmed ? count : await this.count(confirmed?.query ?? query, options);
  }

  /** @throws KvError BAD_REQUEST, NOT_READY, CURSOR_EXPIRED, TOO_LARGE */
  async #group(view: View, { scope, name, where }: Query, unique: boolean, after?: string): Promise<Group> {
    const { declaration, definition } = this.#store;
    const ofKind = declaration.indexes.filter((index) => index.unique === unique);
    const declared = ofKind.find((index) => index.name === name);
    if (!declared) {
      const known = `${unique ? "unique" : "indexes"}: { ${ofKind.map((index) => index.name).join(", ")} }`;
      throw badRequest(
        `${quotedKey(String(name as unknown))} is not declared in ${known}: use one of those, or add it`,
      );
    }
    const values = whereOf(declared, where);
    const serves = (index?: StoredIndex): boolean =>
      index?.ready === true && (after === undefined || parseCursor(after).indexNumber === index.number);
    const last = view instanceof PlainView && serves(this.#last?.own.get(name)) ? this.#last : undefined;
    const { own, version } = last ?? (await definition.read(view));
    const index = own.get(name);
    if (!index?.ready) throw definition.notBuilt(declared);
    if (!serves(index)) throw new KvError("CURSOR_EXPIRED", "after belongs to another index: begin at the first page");
    const [prefix = ""] = groupsOf(scope, values, index);
    if (unique || this.#store.fits(prefix)) return { index, version, prefix, values };
    throw new KvError("TOO_LARGE", `the values for the index ${name} need too long a key: shorten them`);
  }

  async #range({ scope }: Query, group: Group, options: ListOptions): Promise<Range> {
    const asGiven = rangeOf(group, options); // refuses an invalid bound before any read
    const converted = await this.#bounds.converted({ ...group, scope }, options);
    return converted === options ? asGiven : rangeOf(group, converted);
  }

  async #isCurrent(view: View, { version }: Group): Promise<boolean> {
    const seen = await this.#store.definition.read(view);
    if (view instanceof PlainView) this.#last = seen;
    return seen.version === version;
  }
}

function warnOfNull({ name }: StoredIndex): void {
  const text = `find with null never matches, because the unique index ${name} exempts such records`;
  warnWithCode("HOLDFAST_NULL_IN_UNIQUE", `${text}: make the field optional, and give it a default in the index`);
}

function rangeOf({ index, prefix }: Group, options: ListOptions): Range {
  let to = boundOf(index, "to", options);
  // As in SQL, null is within no bounds.
  let from = boundOf(index, "from", options) ?? (to === undefined ? "" : encodeValue(false));
  if (typeof options.after === "string") {
    // A cursor only narrows the range, so a forged one cannot leave it.
    const { sortKey } = parseCursor(options.after);
    if (options.reverse) to = lower(sortKey, to);
    else if (compareKeys(sortKey, from) >= 0) from = nextKey(sortKey);
  }
  return { prefix, from: lower(from, to), to };
}

/** The range up to the end of a page. A record that has moved beyond it belongs to a later one. */
function scannedPart(range: Range, { keys, cursor }: ScanPage, reverse = false): Range {
  const last = keys.at(-1)?.slice(range.prefix.length);
  if (cursor === undefined || last === undefined) return range;
  return reverse ? { ...range, from: last } : { ...range, to: nextKey(last) };
}

function lower(one: string, other: string | undefined): string {
  return other !== undefined && compareKeys(other, one) < 0 ? other : one;
}

function boundOf({ sort }: StoredIndex, name: "from" | "to", { [name]: value }: RangeOptions): string | undefined {
  if (value === undefined) return undefined;
  if (value === null) throw badRequest(`${name} cannot be null: leave it out for no bound`);
  const bound = encodeValue(scalarOf(name, value), sort[0]);
  if (!isCut(bound)) return bound;
  throw new KvError("TOO_LARGE", `an index sorts text by its first ${SORTED_TEXT_BYTES} bytes: shorten ${name}`);
}

export function cursorAt({ number }: StoredIndex, sortKey: string): string {
  return `${number}.${Buffer.from(sortKey).toString("base64url")}`;
}

function parseCursor(cursor: string): { readonly indexNumber: number; readonly sortKey: string } {
  const [, number, encoded = ""] = /^(\d+)\.([\w-]+)$/.exec(cursor) ?? [];
  const sortKey = Buffer.from(encoded, "base64url").toString();
  if (!sortKey.endsWith("#")) throw badRequest("after must be the next of a page, or undefined for the first page");
  return { indexNumber: Number(number), sortKey };
}
