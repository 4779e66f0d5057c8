// Finds the field that a column means: `Email` is `email`, and `created_at` is `createdAt`.
import type { ReadOptions } from "./rows.ts";

/** From the strictest to the loosest. */
const SPELLINGS: readonly ((name: string) => string)[] = [
  (name) => name,
  (name) => name.trim().toLowerCase(),
  (name) => name.toLowerCase().replace(/[\s_-]/g, ""),
];
const ACCENT_OR_PUNCTUATION = /[\u0300-\u036f]|[^\p{L}\p{M}\p{N}]/gu;

export class FieldNames {
  readonly #options: ReadOptions;
  readonly #ignoresPunctuation: boolean;
  /** For each spelling. */
  readonly #fields: readonly ReadonlyMap<string, string | undefined>[];

  constructor(options: ReadOptions, format: "csv" | "json") {
    this.#options = options;
    // Without a schema, `price$` in JSON is a new field beside `price`.
    this.#ignoresPunctuation = options.hasSchema || format === "csv";
    this.#fields = SPELLINGS.map((spell) => bySpelling(options.types.names, spell));
  }

  /** The field that a title means, whatever the other columns are. */
  find(title: string): string | undefined {
    const spellings = this.#isReserved(title) ? SPELLINGS.slice(0, 1) : SPELLINGS;
    for (const [at, spell] of spellings.entries()) {
      const name = this.#fields[at]?.get(spell(title));
      if (name !== undefined) return name;
    }
    return undefined;
  }

  /**
   * The fields of all columns, by title. A field that `find` leaves without a column also takes the
   * only one that fits without accents and punctuation, such as `Load [MW]` for `loadMw`.
   */
  match(titles: readonly string[]): Map<string, string> {
    const { types, askedFor } = this.#options;
    const matched = new Map<string, string>();
    const others: string[] = [];
    for (const title of titles) {
      const name = this.find(title);
      if (name !== undefined) matched.set(title, name);
      else if (this.#ignoresPunctuation && !this.#isReserved(title) && !askedFor.has(title.trim())) others.push(title);
    }
    const taken = new Set(matched.values());
    const free = types.names.filter((name) => !taken.has(name));
    const fields = bySpelling(free, lettersAndDigits);
    for (const [spelling, title] of bySpelling(others, lettersAndDigits)) {
      const name = fields.get(spelling);
      if (spelling !== "" && title !== undefined && name !== undefined) matched.set(title, name);
    }
    return matched;
  }

  noteRenamed(title: string, name: string): void {
    this.#options.remarks.titles.set(name, title.trim());
    this.#options.remarks.assume("names are matched to fields", `${title.trim()} as ${name}`);
  }

  /** MongoDB's ids are only converted for a schema. */
  #isReserved(title: string): boolean {
    return title === "_id" && !this.#options.hasSchema;
  }
}

/** A spelling that two names share means neither. */
function bySpelling(names: readonly string[], spell: (name: string) => string): Map<string, string | undefined> {
  const found = new Map<string, string | undefined>();
  for (const name of names) found.set(spell(name), found.has(spell(name)) ? undefined : name);
  return found;
}

function lettersAndDigits(name: string): string {
  return name.normalize("NFKD").toLowerCase().replace(ACCENT_OR_PUNCTUATION, "");
}
