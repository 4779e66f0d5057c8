// Draws the calls and queries of a tenant, as plain data that both the library and SQLite execute.
// Each tenant has only a few ids and values, so that its writers collide.
import type { Fields } from "../../../../shared/json.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import { DEFAULT_RANK, type Field, FIELDS, type Release } from "./releases.ts";

export interface Write {
  /** `toggle` is an update by a function, which also negates `open`. */
  readonly kind: "insert" | "put" | "update" | "toggle";
  readonly id: string;
  readonly fields: Fields;
  readonly expiry: { readonly ttlMs?: number | null; readonly expiresAt?: Date };
}

export type Call =
  | Write
  | { readonly kind: "get" | "delete"; readonly id: string }
  | { readonly kind: "find"; readonly index: "title" | "code"; readonly where: Fields };

/** Calls that take effect atomically. */
export interface Program {
  readonly release: Release;
  readonly calls: readonly Call[];
  readonly runs: "without tx" | "in sequence" | "concurrently";
}

export interface Query {
  readonly kind: "list" | "iterate" | "count" | "all";
  readonly release: Release;
  readonly index: string;
  readonly where: Fields;
  readonly sort: readonly string[];
  readonly bounds: { readonly from?: unknown; readonly to?: unknown };
  readonly reverse: boolean;
  readonly limit: number;
}

/** Written apart from the declarations, as one would write the queries in SQL. */
const ORDERS = [
  { release: "old", index: "main", by: ["open"], sort: ["title", "id"] },
  { release: "old", index: "every", by: [], sort: ["id"] },
  { release: "new", index: "main", by: ["owner"], sort: ["rank", "title", "id"] },
  { release: "new", index: "tag", by: ["tags"], sort: ["owner", "id"] },
] as const;

const ALL = { kind: "all", index: "", where: {}, sort: ["id"], bounds: {}, reverse: false, limit: 0 } as const;

/** An index cuts text that continues after one of these. A space takes three bytes there. */
export const LONGEST_UNCUT = ["x".repeat(100), "日".repeat(34), " ".repeat(34)];
/** Texts that an encoding easily confuses, or sorts wrongly. */
const FAMILIES = [
  ["fix", "Fix", "fix login", "fix!", "fix-up"],
  ["a~b", "a#", "a}", "a|", "A$", "a\u007f"],
  ["", "%", "%25", "-", "\n"],
  ["é", "E\u0301", "😀", "\uffff"],
  ...LONGEST_UNCUT.map((text) => [text, `${text}a`, `${text}A`, `${text}b`, `${text.slice(1)}y`]),
];
const IDS = ["1", "10", "2", "a", "A", "a b", "a:b", "a~b", "a#", "é"];
const KINDS = [
  "insert",
  "insert",
  "put",
  "put",
  "update",
  "update",
  "toggle",
  "delete",
  "get",
  "find",
  "find",
] as const;
const TTLS_MS = [30, 300, 1_500, 3_600_000] as const;

export class Programs {
  readonly ids: readonly string[];
  readonly #random: Random;
  readonly #values: Readonly<Record<Field | "id", readonly unknown[]>>;
  readonly #expiring: number;

  constructor(random: Random) {
    this.#random = random;
    const first = between(random, 0, IDS.length - 5);
    this.ids = IDS.slice(first, first + between(random, 4, 7));
    this.#expiring = pick(random, [0, 0.2, 0.4]);
    this.#values = {
      id: this.ids,
      title: [...pick(random, FAMILIES)!, ...FAMILIES.flat().filter(() => chance(random, 0.03))],
      open: [true, true, false],
      owner: ["ann", "ann", "ann", "ann", "ann lee", null, undefined],
      tags: [[], ["x"], ["x", "y"], ["y", "y"], ["x", null], undefined],
      codes: [[], [], [null], undefined, [1], ["1"], [2], [2, 3]],
      rank: [-10, -1.25, 0, 2.5, DEFAULT_RANK, 20],
    };
  }

  fill(): Program {
    return { release: "old", calls: this.ids.map((id) => this.#call("old", "insert", id)), runs: "concurrently" };
  }

  program(release: Release): Program {
    const random = this.#random;
    const runs = pick(random, ["without tx", "without tx", "in sequence", "concurrently"] as const);
    const length = runs === "without tx" ? 1 : between(random, 1, 4);
    const calls = Array.from({ length }, () => this.#call(release, pick(random, KINDS), pick(random, this.ids)!));
    return { release, calls, runs };
  }

  query(release: Release): Query {
    const random = this.#random;
    if (chance(random, 0.04)) return { ...ALL, release };
    const orders = ORDERS.filter((order) => order.release === release);
    const { index, by, sort } = pick(random, orders)!;
    const bound = (): unknown => (chance(random, 0.2) ? (this.#scalar(sort[0]) ?? undefined) : undefined);
    return {
      kind: pick(random, ["list", "list", "list", "iterate", "count", "count"] as const),
      release,
      index,
      where: this.#where(by),
      sort,
      bounds: { from: bound(), to: bound() },
      reverse: chance(random, 0.5),
      limit: between(random, 1, 4),
    };
  }

  #call(release: Release, kind: Call["kind"], id: string): Call {
    const random = this.#random;
    if (kind === "get" || kind === "delete") return { kind, id };
    if (kind === "find") {
      if (release === "new" && chance(random, 0.5)) return { kind, index: "code", where: this.#where(["codes"]) };
      return { kind, index: "title", where: this.#where(["title", "owner"]) };
    }
    const names = FIELDS[release].filter(() => kind === "insert" || kind === "put" || chance(random, 0.4));
    const fields = Object.fromEntries(names.map((field) => [field, pick(random, this.#values[field])]));
    const ttlMs = pick(random, TTLS_MS);
    const expiries = [{ ttlMs }, { ttlMs }, { ttlMs: null }, { expiresAt: new Date(Date.now() + ttlMs) }];
    return { kind, id, fields, expiry: chance(random, this.#expiring) ? pick(random, expiries)! : {} };
  }

  #where(fields: readonly Field[]): Fields {
    return Object.fromEntries(fields.map((field) => [field, this.#scalar(field)]));
  }

  #scalar(field: Field | "id"): unknown {
    return pick(this.#random, this.#values[field].flat()) ?? null;
  }
}

export function isWrite({ kind }: Call): boolean {
  return kind !== "get" && kind !== "find";
}
