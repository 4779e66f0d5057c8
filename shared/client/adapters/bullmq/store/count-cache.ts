// How many keys a long list has, such as that of the waiting jobs.
//
// It is counted once, page by page. From then on, transactions tell which keys come and go, and
// only the pages in which that happens are counted again.

import type { ListedPlaces } from "./schema.ts";

/** So that a page is counted quickly. */
const PAGE_KEYS = 250;

interface Page {
  /** It has the keys from here on, up to the next page. Without what all keys begin with. */
  readonly from: string;
  readonly count: number;
  isOld: boolean;
}

/** Lists places in order, each with its prefix. */
type List = (
  prefix: string,
  range: { readonly from: string | undefined; readonly to: string | undefined },
) => AsyncIterable<string>;

export class Tally {
  readonly #list: List;
  readonly #places: ListedPlaces;
  #pages: Page[] = [{ from: "", count: 0, isOld: true }];
  #counting: Promise<number> | undefined;
  /** Places that have changed while pages were counted. */
  #meanwhile: string[] = [];

  constructor(places: ListedPlaces, list: List) {
    this.#places = places;
    this.#list = list;
  }

  /** A job has come to this place, or left it. */
  changed(place: string): void {
    if (this.#counting) this.#meanwhile.push(place);
    else this.#pageOf(place.slice(this.#places.prefix.length)).isOld = true;
  }

  async count(): Promise<number> {
    this.#counting ??= this.#countOld().finally(() => this.#counted());
    return await this.#counting;
  }

  async #countOld(): Promise<number> {
    const parts: Promise<readonly Page[]>[] = [];
    for (let at = 0; at < this.#pages.length; at++) {
      const page = this.#pages[at] as Page;
      if (page.isOld) while (this.#pages[at + 1]?.isOld) at++;
      parts.push(page.isOld ? this.#read(page.from, this.#pages[at + 1]?.from) : Promise.resolve([page]));
    }
    this.#pages = (await Promise.all(parts)).flat();
    return this.#pages.reduce((sum, { count }) => sum + count, 0);
  }

  #counted(): void {
    this.#counting = undefined;
    const changes = this.#meanwhile;
    this.#meanwhile = [];
    for (const place of changes) this.changed(place);
  }

  async #read(from: string, to: string | undefined): Promise<Page[]> {
    const { prefix, from: start } = this.#places;
    const pages: Page[] = [];
    let [first, count] = [from, 0];
    for await (const key of this.#list(prefix, { from: from || start, to })) {
      if (count === PAGE_KEYS) {
        pages.push({ from: first, count, isOld: false });
        [first, count] = [key.slice(prefix.length), 0];
      }
      count++;
    }
    return [...pages, { from: first, count, isOld: false }];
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
