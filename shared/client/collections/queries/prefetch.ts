// Saves a list in a guest of a shared store its second round trip. Each scan asks the holder for the
// entries' records and for the definition, and the gets that follow find them here (Q6).
//
// They are only valid until the next scan, because a list has to read them after its entries (I4,
// I5). For the same reason, scans must not overlap, as those of several groups would.
import type { ScanAnswer } from "../../../protocol/client-messages.ts";
import { type Prefetcher, withPrefetcher } from "../../requests/reads/prefetcher.ts";
import { definitionKey, recordPrefix } from "../model/format.ts";
import type { Store } from "../store/store.ts";
import { PlainView, type QueryView, type Scanner, type Value } from "../store/views.ts";

/** @returns the same view, unless it makes plain reads of a shared store */
export function prefetching(store: Store, view: QueryView, scope: string): QueryView {
  const { finder, prefix } = store.internals;
  const isShared = finder.store !== undefined && "reach" in finder.store;
  if (!isShared || !(view instanceof PlainView) || !store.fits(recordPrefix(scope))) return view;
  const fields = { follow: prefix + recordPrefix(scope), guard: prefix + definitionKey(store.root, view.copy) };
  return new PrefetchingView(view, prefix, fields);
}

class PrefetchingView implements QueryView, Prefetcher {
  readonly copy: number;
  readonly probes: readonly QueryView[];
  readonly fields: Prefetcher["fields"];
  readonly #view: PlainView;
  readonly #clientPrefix: string;
  readonly #values = new Map<string, Value>();

  constructor(view: PlainView, clientPrefix: string, fields: Prefetcher["fields"]) {
    this.copy = view.copy;
    this.probes = view.probes;
    this.fields = fields;
    this.#view = view;
    this.#clientPrefix = clientPrefix;
  }

  scanner(): Scanner {
    return {
      scanPage: (options) => {
        this.#values.clear();
        return this.#view.scanner().scanPage(withPrefetcher(options, this));
      },
    };
  }

  received({ entries = [], followed }: ScanAnswer): void {
    if (!followed) return;
    const { texts, guard } = followed;
    const start = this.#clientPrefix.length;
    const records = this.fields.follow.slice(start);
    for (const [place, text] of texts.entries())
      this.#values.set(records + (entries[place]?.value as string), { text, expiry: {} });
    this.#values.set(this.fields.guard.slice(start), { text: guard.text, expiry: {}, version: guard.version });
  }

  async get(key: string): Promise<Value | undefined> {
    return this.#values.get(key) ?? (await this.#view.get(key));
  }

  guess(key: string): Promise<Value | undefined> {
    return this.get(key);
  }

  async getMany(keys: readonly string[]): Promise<(Value | undefined)[]> {
    if (this.#values.size === 0) return await this.#view.getMany(keys);
    const known = keys.map((key) => this.#values.get(key));
    const missing = keys.filter((_, place) => !known[place]);
    if (missing.length === 0) return known;
    const others = (await this.#view.getMany(missing)).values();
    return known.map((value) => value ?? others.next().value);
  }
}
