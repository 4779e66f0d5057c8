// Lets `check` and `repair` continue past the keys that the disk has damaged.
//
// A damaged entry counts as absent, so its record writes it again. Only a backup can replace a
// damaged record. Until then its entries stay, and reserve its unique values.
import { isDamaged } from "../../../errors.ts";
import { COLLECTION_PROBLEMS_MAX } from "../../../limits.ts";
import type { CommitOptions } from "../../values/options.ts";
import { limitsOf } from "../model/arguments.ts";
import { parseKey } from "../model/format.ts";
import type { Store } from "../store/store.ts";
import type { CollectionProblem } from "../model/types.ts";
import { PlainView, type View } from "../store/views.ts";
import { locate, patiently } from "../store/walk.ts";

export class Damage {
  readonly #store: Store;
  readonly #problems = new Map<string, CollectionProblem>();

  constructor(store: Store) {
    this.#store = store;
  }

  get problems(): CollectionProblem[] {
    return [...this.#problems.values()];
  }

  /**
   * Repeats an examination without each damaged entry that it meets, because a transaction cannot
   * commit after a failed read.
   * @returns undefined if it needs a damaged record
   */
  async around<Result>(examine: (guarded: (view: View) => View) => Promise<Result>): Promise<Result | undefined> {
    const absent = new Set<string>();
    for (;;)
      try {
        return await examine((view) => (absent.size === 0 ? view : without(absent, view)));
      } catch (error) {
        const at = isDamaged(error) ? parseKey(this.#store.root, String(error.details["key"])) : undefined;
        if (!at || absent.has(at.key)) throw error;
        const kind = "id" in at ? "invalid" : "stray";
        const problem = { kind, ...locate(this.#store, at), damaged: true } as const;
        if (this.#problems.size < COLLECTION_PROBLEMS_MAX) this.#problems.set(at.key, problem);
        if ("id" in at) return undefined;
        absent.add(at.key);
      }
  }

  /** After all records were repaired, an entry that is still damaged belongs to none of them. */
  async deleteStrays(limits: CommitOptions): Promise<void> {
    const { client } = this.#store;
    const view = new PlainView(client, limits);
    for (const { key } of this.problems.filter(({ kind }) => kind === "stray"))
      await patiently(limits, () =>
        view.get(key).catch((error: unknown) => {
          if (!isDamaged(error)) throw error;
          return client.delete(key, { ...limitsOf(limits), consistency: "quorum", found: false });
        }),
      );
  }
}

function without(absent: ReadonlySet<string>, view: View): View {
  const get: View["get"] = async (key) => (absent.has(key) ? undefined : await view.get(key));
  return { copy: view.copy, get, guess: get, getMany: (keys) => Promise.all(keys.map(get)) };
}
