// Finds the field that a column means: `Email` is `email`, and `created_at` is `createdAt`.
import type { ReadOptions } from "./rows.ts";

/** From the strictest to the loosest. */
const SPELLINGS: readonly ((name: string) => string)[] = [
  (name) => name,
  (name) => name.trim().toLowerCase(),
  (name) => name.toLowerCase().replace(/[\s_-]/g, ""),
];

export class FieldNames {
  readonly #options: ReadOptions;
  /** For each spelling. One that two fields share means neither. */
  readonly #fields: readonly ReadonlyMap<string, string | undefined>[];

  constructor(options: ReadOptions) {
    this.#options = options;
    this.#fields = SPELLINGS.map((spell) => {
      const fields = new Map<string, string | undefined>();
      for (const name of options.types.names) fields.set(spell(name), fields.has(spell(name)) ? undefined : name);
      return fields;
    });
  }

  find(title: string): string | undefined {
    // MongoDB's ids are only converted for a schema.
    const spellings = title === "_id" && !this.#options.hasSchema ? SPELLINGS.slice(0, 1) : SPELLINGS;
    for (const [at, spell] of spellings.entries()) {
      const name = this.#fields[at]?.get(spell(title));
      if (name !== undefined) return name;
    }
    return undefined;
  }

  noteRenamed(title: string, name: string): void {
    this.#options.remarks.assume("names are matched to fields", `${title.trim()} as ${name}`);
  }
}
