// Generates the operations of simulated clients. Conditions use versions and values from earlier
// responses. No value is written twice, so each value identifies the operation that wrote it.
import type { OperationMessage } from "../../../shared/client/requests/retries/retry.ts";
import type { Level } from "../../../shared/protocol/operations.ts";
import type { WireValue } from "../../../shared/model/record.ts";
import type { Invocation } from "../checkers/history.ts";
import { chance, pick, type Random } from "../world/random.ts";

export interface OperationMix {
  /** Keys that begin with "counter" are incremented. The others have text. */
  readonly keys: readonly string[];
  /** Chance that an operation is a delete, in addition to the usual deletes. */
  readonly deletes?: number;
  /** The same for puts on condition of the newest version that was seen. */
  readonly conditional?: number;
  /** The same for gets. */
  readonly gets?: number;
  /** Chance that an operation is an append, an expire, or a write on condition of a value. */
  readonly updates?: number;
  /** Chance that a put or a delete asks for the value that it replaces. Default: 0.1. */
  readonly previous?: number;
  /** Chance that a value is too long for the leader to remember it as `previous`. Default: 0. */
  readonly longValues?: number;
  /** Chance that a write has a lifetime, which is one of `ttlsMs`. */
  readonly expiring?: number;
  readonly ttlsMs?: readonly number[];
  /** Whether all clocks may be wrong. Then values may expire at any time. */
  readonly wrongClocks?: boolean;
}

export const COUNTER = "counter";
/** Each increment of a key adds another power of three. The sum of so many fits into 64 bits. */
const INCREMENTS_MAX = 40;
/** Some end between two operations, and some are longer than every run. */
const TTLS_MS = [50, 300, 1_000, 5_000, 3_600_000];
const NS_PER_MS = 1e6;
const LONG_VALUE_CHARS = 70;

type Common = Pick<OperationMessage & { readonly key: string }, "key" | "timeoutMs"> & { readonly consistency: Level };

interface Shown {
  readonly version: string | undefined;
  readonly value: string | undefined;
}

export class OperationGenerator {
  readonly #plan: OperationMix;
  /** Versions and values that answers have shown, by key. */
  readonly #seen = new Map<string, Shown[]>();
  readonly #increments = new Map<string, number>();
  #values = 0;

  constructor(plan: OperationMix) {
    this.#plan = plan;
  }

  /** Remembers the version, and perhaps the value, that an answer has shown. */
  show(key: string, version: string | undefined, value?: string): void {
    const seen = this.#seen.get(key) ?? [];
    seen.push({ version, value });
    this.#seen.set(key, seen);
  }

  draw(random: Random, key: string, consistency: Level, timeoutMs: number): OperationMessage {
    const { previous = 0.1, longValues = 0 } = this.#plan;
    const message = this.#any(random, { key, consistency, timeoutMs });
    if (message.op !== "put" && message.op !== "delete") return message;
    const asking = chance(random, previous) ? { ...message, previous: true } : message;
    if (asking.op !== "put" || !chance(random, longValues)) return asking;
    return { ...asking, value: textOf(asking.value).padEnd(LONG_VALUE_CHARS, ".") };
  }

  #any(random: Random, common: Common): OperationMessage {
    const { updates } = this.#plan;
    if (common.key.startsWith(COUNTER)) return this.#onCounter(random, common);
    if (updates !== undefined && chance(random, updates)) return this.#update(random, common);
    const message = this.#plain(random, common);
    return message.op === "put" ? { ...message, ...this.#lifetime(random) } : message;
  }

  #plain(random: Random, common: Common): OperationMessage {
    const seen = (this.#seen.get(common.key) ?? []).filter(({ version }) => version !== undefined);
    const { version } = pick(random, seen.slice(-3)) ?? {};
    const { conditional, deletes, gets } = this.#plan;
    const newest = seen.at(-1)?.version;
    if (gets !== undefined && chance(random, gets)) return { op: "get", ...common };
    if (conditional !== undefined && newest !== undefined && chance(random, conditional))
      return { op: "put", ...common, value: this.#value(), ifVersion: newest };
    const dice = random();
    if (dice < 0.35) return { op: "get", ...common };
    if (deletes !== undefined && chance(random, deletes)) return { op: "delete", ...common };
    if (dice < 0.65) return { op: "put", ...common, value: this.#value() };
    if (dice < 0.75) return { op: "delete", ...common, ...(chance(random, 0.5) && { report: true }) };
    if (dice < 0.82) return { op: "put", ...common, value: this.#value(), ifAbsent: true };
    if (version === undefined) return { op: "get", ...common };
    if (dice < 0.86) return { op: "delete", ...common, ifVersion: version };
    return { op: "put", ...common, value: this.#value(), ifVersion: version };
  }

  #update(random: Random, common: Common): OperationMessage {
    const dice = random();
    const ifValue = this.#shownValue(random, common.key);
    if (dice < 0.5 || ifValue === undefined) return { op: "append", ...common, value: `+${this.#value()}` };
    if (dice < 0.65) return this.#expire(random, common);
    if (dice < 0.75) return { op: "delete", ...common, ifValue };
    return { op: "put", ...common, value: this.#value(), ifValue, ...this.#lifetime(random) };
  }

  #onCounter(random: Random, common: Common): OperationMessage {
    const dice = random();
    const count = this.#increments.get(common.key) ?? 0;
    const ifValue = this.#shownValue(random, common.key);
    if (dice < 0.3) return { op: "get", ...common };
    if (dice < 0.35) return { op: "delete", ...common };
    if (dice < 0.4) return this.#expire(random, common);
    if (dice < 0.45 && ifValue !== undefined) return { op: "delete", ...common, ifValue };
    if (count === INCREMENTS_MAX) return { op: "get", ...common };
    this.#increments.set(common.key, count + 1);
    const by = 3n ** BigInt(count);
    // This maximum refuses the increment unless the counter is absent.
    const max = chance(random, 0.3) ? { max: String(by) } : {};
    return { op: "increment", ...common, by: String(by), ...max, ...this.#lifetime(random) };
  }

  /** Some set a time in the past, which deletes the value. */
  #expire(random: Random, common: Common): OperationMessage {
    if (chance(random, 0.3)) return { op: "expire", ...common, expiresAt: 1 };
    const ttlMs = chance(random, 0.2) ? null : (pick(random, TTLS_MS) ?? null);
    return { op: "expire", ...common, ttlMs, ...(chance(random, 0.5) && { previous: true }) };
  }

  #lifetime(random: Random): { readonly ttlMs?: number } {
    const { expiring } = this.#plan;
    if (expiring === undefined || !chance(random, expiring)) return {};
    return { ttlMs: pick(random, this.#plan.ttlsMs ?? TTLS_MS) ?? 0 };
  }

  #shownValue(random: Random, key: string): string | undefined {
    const seen = (this.#seen.get(key) ?? []).flatMap(({ value }) => value ?? []);
    return pick(random, seen.slice(-2));
  }

  #value(): string {
    return `v${++this.#values}`;
  }
}

/** Translates a request into the form that histories have. */
export function invocationOf(message: OperationMessage, { wrongClocks }: OperationMix): Omit<Invocation, "client"> {
  if (message.op === "scan") throw new Error("a history has operations on one key");
  const { key } = message;
  const ttlMs = ("ttlMs" in message && message.ttlMs) || undefined;
  const lifetime = ttlMs === undefined ? {} : { lifetime: wrongClocks === true ? 0 : ttlMs * NS_PER_MS };
  if (message.op === "get") return { op: "get", key };
  if (message.op === "increment") return { op: "increment", key, value: message.by ?? "1", ...lifetime };
  if (message.op === "append") return { op: "append", key, value: textOf(message.value) };
  if (message.op === "expire") return { op: message.expiresAt === undefined ? "expire" : "delete", key, ...lifetime };
  const { ifVersion, ifValue } = message;
  const condition = {
    ...(ifVersion !== undefined && { expected: ifVersion }),
    ...(ifValue !== undefined && { expectedValue: textOf(ifValue) }),
  };
  if (message.op === "delete") return { op: "delete", key, ...condition };
  const isConditional = ifVersion !== undefined || ifValue !== undefined;
  const name = isConditional ? "cas" : message.ifAbsent === true ? "create" : "put";
  return { op: name, key, value: textOf(message.value), ...condition, ...lifetime };
}

/** Simulated clients never send binary values. */
export function textOf(value: WireValue): string {
  return typeof value === "string" ? value : value.base64;
}
