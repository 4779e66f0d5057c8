// Finds out, without a write, why the library would refuse to insert a record.
import { checkId } from "../../shared/client/collections/model/arguments.ts";
import { entriesOf, recordKey, type StoredIndex } from "../../shared/client/collections/model/format.ts";
import type { Store } from "../../shared/client/collections/store/store.ts";
import { isSameJson } from "../../shared/client/collections/values/trees.ts";
import { PlainView } from "../../shared/client/collections/store/views.ts";
import type { CommitOptions } from "../../shared/client/values/options.ts";
import { type Fields, jsonIn } from "../../shared/json.ts";

type NewRecord = Fields & { readonly id: string };

export interface Conflict {
  /** The unique index in which a stored record has the same value, or `id`. */
  readonly index: string;
  /** The stored record is the same in all fields. */
  readonly isEqual: boolean;
}

export class Conflicts {
  readonly #store: Store;
  readonly #scope: string;
  readonly #indexes: readonly StoredIndex[];

  /** @param indexes All that are stored. */
  constructor(store: Store, scope: string, indexes: readonly StoredIndex[]) {
    this.#store = store;
    this.#scope = scope;
    this.#indexes = indexes;
  }

  /** The keys that no other record may have. @throws KvError BAD_REQUEST, TOO_LARGE */
  uniqueKeysOf(record: NewRecord): (readonly [key: string, index: string])[] {
    checkId(record.id);
    const at = recordKey(this.#scope, record.id);
    const entries = entriesOf(at, record, this.#indexes);
    this.#store.checkSize(at, entries);
    const unique = [...entries].filter(([, index]) => index.unique);
    return [[at.key, "id"], ...unique.map(([key, { name }]) => [key, name] as const)];
  }

  async withStored(record: NewRecord, limits: CommitOptions): Promise<Conflict | undefined> {
    const view = new PlainView(this.#store.client, limits);
    const at = recordKey(this.#scope, record.id);
    const unique = this.#indexes.filter((index) => index.unique);
    const [stored, ...entries] = await Promise.all([
      view.get(at.key),
      ...[...entriesOf(at, record, unique)].map(([key, index]) => this.#store.readEntry(view, at, key, index)),
    ]);
    if (stored) return { index: "id", isEqual: isSameJson(jsonIn(stored.text), record) };
    const taken = entries.find(({ rival }) => rival);
    return taken && { index: taken.index.name, isEqual: false };
  }
}
