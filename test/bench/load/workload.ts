// Workloads: which operations a store gets, how many at a time, and on which keys. Keys are chosen
// with a seed, so that every store of a round gets the same ones.
import { seededRandom } from "../../support/random.ts";
import type { TransactionName } from "./transactions.ts";

/**
 * `mixed-95` and `mixed-50` have that percentage of gets, as YCSB B and A do. `replace` reads a key
 * and writes it back if it is unchanged.
 */
export type Work = "put" | "get" | "mixed-95" | "mixed-50" | "replace" | "increment" | TransactionName;

export interface Workload {
  readonly name: string;
  readonly work: Work;
  /** Operations in flight at a time. */
  readonly inFlight: number;
  readonly level: "one" | "quorum";
  readonly keys: number;
  readonly valueBytes: number;
  /** Values repeat this character. Default `v`. */
  readonly character?: string;
  /** Number of clients, each with its own connection, that share `inFlight`. Default 1. */
  readonly connections?: number;
  /** Over REST, each operation opens a connection of its own. */
  readonly reconnects?: true;
  /** Timeout of each operation. The driver has a default. */
  readonly timeoutMs?: number;
  /** With `distinct`, every put writes a new key. */
  readonly choice: "uniform" | "zipf" | "distinct";
}

export const KEYS = 100_000;
export const QUICK_KEYS = 20_000;
export const VALUE_BYTES = 100;
/** Zipf exponent, the same as in YCSB. */
const SKEW = 0.99;

const PLAIN = { level: "quorum", keys: KEYS, valueBytes: VALUE_BYTES, choice: "uniform" } as const;

/** Fills in the defaults. */
export function workload(name: string, work: Work, inFlight: number, other: Partial<Workload> = {}): Workload {
  return { ...PLAIN, name, work, inFlight, ...other };
}

/** Runs before anything is measured. */
export const WARM_UP = workload("as many puts as gets, 64 in flight", "mixed-50", 64);

export const MAIN: readonly Workload[] = [
  workload("put, 1 in flight", "put", 1),
  workload("put, 64 in flight", "put", 64),
  workload("put, 256 in flight", "put", 256),
  workload("put, 1024 in flight", "put", 1024),
  workload("get, 1 in flight", "get", 1),
  workload("get, 64 in flight", "get", 64),
  workload("get, 256 in flight", "get", 256),
  workload("get, 1024 in flight", "get", 1024),
  workload("mixed 95/5 Zipf, 64 in flight", "mixed-95", 64, { choice: "zipf" }),
  workload("mixed 50/50 Zipf, 64 in flight", "mixed-50", 64, { choice: "zipf" }),
  workload("put 1 KB, 256 in flight", "put", 256, { valueBytes: 1_024 }),
];

/** Single small puts and gets. */
export const SMALL: readonly Workload[] = MAIN.filter(
  ({ work, valueBytes }) => (work === "put" || work === "get") && valueBytes === VALUE_BYTES,
);

/** Measured last, because stores are busy with checkpoints for a while afterwards. */
export const LARGE: readonly Workload[] = [
  workload("put 64 KB, 64 in flight", "put", 64, { valueBytes: 65_536, keys: 1_000 }),
  workload("get 64 KB, 64 in flight", "get", 64, { valueBytes: 65_536, keys: 1_000 }),
];

/** Levels and conditions that the peers do not have. */
export const OURS: readonly Workload[] = [
  workload("put at one, 64 in flight", "put", 64, { level: "one" }),
  workload("get at one, 64 in flight", "get", 64, { level: "one" }),
  workload("replace (read, conditional put), 64 in flight", "replace", 64),
  workload("put one key, 50 callers", "put", 50, { keys: 1 }),
  workload("increment one key, 50 callers", "increment", 50, { keys: 1 }),
  workload("increment, 256 in flight", "increment", 256),
];

/** All keys have the same length. */
export function keyOf(number: number): string {
  return `key:${String(number).padStart(9, "0")}`;
}

export function valueOf(bytes: number, character = "v"): string {
  return character.repeat(bytes / Buffer.byteLength(character));
}

/** Chooses the keys of a run. Distinct keys do not repeat between runs with different seeds. */
export function keyChooser({ choice, keys }: Workload, seed: number): () => string {
  const random = seededRandom(seed);
  if (choice === "uniform") return () => keyOf(Math.floor(random() * keys));
  if (choice === "zipf") return zipf(keys, random);
  let next = keys + seed * 10_000_000;
  return () => keyOf(next++);
}

/**
 * From Gray et al. 1994, "Quickly Generating Billion-Record Synthetic Databases". Popular keys are
 * spread over the key space.
 */
function zipf(keys: number, random: () => number): () => string {
  const zeta = (count: number): number => {
    let sum = 0;
    for (let rank = 1; rank <= count; rank++) sum += 1 / rank ** SKEW;
    return sum;
  };
  const total = zeta(keys);
  const eta = (1 - (2 / keys) ** (1 - SKEW)) / (1 - zeta(2) / total);
  return () => {
    const uniform = random();
    const scaled = uniform * total;
    const rank =
      scaled < 1 ? 0 : scaled < 1 + 0.5 ** SKEW ? 1 : Math.floor(keys * (eta * uniform - eta + 1) ** (1 / (1 - SKEW)));
    return keyOf((rank * 7_919) % keys);
  };
}
