// Caches the length of a long job list, such as the waiting jobs.
//
// The list is counted once, in pages. A commit marks the pages that it touches as stale, and only
// those are recounted.

import type { ListedPlaces } from "./schema.ts";

/** Small, so that a recount is fast. */
const PAGE_KEYS = 250;

interface Page {
  /** The page covers the keys from here to the next page. Relative to the list's prefix. */
  readonly from: string;
  readonly count: number;
  isStale: boolean;
}

/** Lists places in order, each with its prefix. */
type List = (
  prefix: string,
  range: { readonly from: string | undefined; readonly to: string | undefined },
) => AsyncIterable<string>;

export class CountCache {
  readonly #list: List;
  readonly #places: ListedPlaces;
  #pages: Page[] = [{ from: "", count: 0, isStale: true }];
  #counting: Promise<number> | undefined;
  /** Places that changed during a recount. */
  #deferred: string[] = [];

  constructor(places: ListedPlaces, list: List) {
    this.#places = places;
    this.#list = list;
  }

  changed(place: string): void {
    if (this.#counting) this.#deferred.push(place);
    else this.#pageOf(place.slice(this.#places.prefix.length)).isStale = true;
  }

  async count(): Promise<number> {
    this.#counting ??= this.#recount().finally(() => this.#counted());
    return await this.#counting;
  }

  async #recount(): Promise<number> {
    const parts: Promise<readonly Page[]>[] = [];
    for (let at = 0; at < this.#pages.length; at++) {
      const page = this.#pages[at] as Page;
      if (page.isStale) while (this.#pages[at + 1]?.isStale) at++;
      parts.push(page.isStale ? this.#read(page.from, this.#pages[at + 1]?.from) : Promise.resolve([page]));
    }
    this.#pages = (await Promise.all(parts)).flat();
    return this.#pages.reduce((sum, { count }) => sum + count, 0);
  }

  #counted(): void {
    this.#counting = undefined;
    const changes = this.#deferred;
    this.#deferred = [];
    for (const place of changes) this.changed(place);
  }

  async #read(from: string, to: string | undefined): Promise<Page[]> {
    const { prefix, from: start } = this.#places;
    const pages: Page[] = [];
    let [first, count] = [from, 0];
    for await (const key of this.#list(prefix, { from: from || start, to })) {
      if (count === PAGE_KEYS) {
        pages.push({ from: first, count, isStale: false });
        [first, count] = [key.slice(prefix.length), 0];
      }
      count++;
    }
    return [...pages, { from: first, count, isStale: false }];
  }

  #pageOf(key: string): Page {
    let [low, high] = [0, this.#pages.length];
    while (low + 1 < high) {
      const middle = (low + high) >> 1;
      if ((this.#pages[middle] as Page).from <= key) low = middle;
      else high = middle;
    }
    return this.#pages[low] as Page;
  }
}
