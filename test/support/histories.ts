// Histories for the tests of the linearizability checker: single operations, and random executions.
//
// `isLinearizableByBruteForce` tries every order of the operations. It shares no code with the
// checker.

import type { Operation, OperationName } from "../simulation/checkers/history.ts";
import type { CheckResult } from "../simulation/checkers/linearizability.ts";

export type Rest = Partial<Omit<Operation, "op" | "invoked" | "completed">>;

/** An acknowledged operation on key k. */
export function done(op: OperationName, [invoked, completed]: readonly [number, number], rest: Rest = {}): Operation {
  return { client: 1, key: "k", outcome: "ok", op, invoked, completed, ...rest };
}
export const put = (at: readonly [number, number], value: string, version?: string, lifetime?: number): Operation =>
  done("put", at, {
    value,
    ...(version !== undefined && { result: { value, version } }),
    ...(lifetime !== undefined && { lifetime }),
  });
export const get = (at: readonly [number, number], value: string | null, version?: string): Operation =>
  done("get", at, { result: { value, ...(version !== undefined && { version }) } });
export const remove = (at: readonly [number, number], rest: Rest = {}): Operation => done("delete", at, rest);
export const cas = (at: readonly [number, number], expected: string, value: string, version?: string): Operation =>
  done("cas", at, { expected, value, ...(version !== undefined && { result: { value, version } }) });
export const refused = (op: OperationName, at: readonly [number, number], rest: Rest = {}): Operation =>
  done(op, at, { outcome: "failed", conditionMet: false, value: "never", ...rest });
export const unknown = (op: OperationName, invoked: number, rest: Rest = {}): Operation => ({
  ...done(op, [invoked, invoked], rest),
  completed: null,
  outcome: "unknown",
});

export const verdictOf = (result: CheckResult): string =>
  result.undecided ? "undecided" : result.ok ? "linearizable" : "violation";

/** Tries every order, with and without each unknown write. For at most 7 operations. */
export function isLinearizableByBruteForce(operations: readonly Operation[]): boolean {
  const shown = new Set(operations.map(({ result }) => result?.version).filter((version) => version !== undefined));
  const relevant = operations.filter(
    ({ outcome, conditionMet, op }) =>
      outcome === "ok" || conditionMet === false || (outcome === "unknown" && op !== "get"),
  );
  return tryOrders(relevant, shown, NOTHING, []);
}

/**
 * An answer claims that a value has this version, or that it has not. All claims of an order must
 * be consistent.
 */
type Claim = { readonly value: string; readonly version: string; readonly equal: boolean };

/** The value of the key, and from when on it may expire. */
interface Held {
  readonly value: string | undefined;
  readonly expiresFrom: number;
}
const NOTHING: Held = { value: undefined, expiresFrom: Infinity };

function tryOrders(
  rest: readonly Operation[],
  shown: ReadonlySet<string>,
  current: Held,
  claims: readonly Claim[],
): boolean {
  if (rest.every(({ outcome }) => outcome === "unknown") && areConsistent(claims)) return true;
  const mayExpire =
    current.expiresFrom < Infinity &&
    rest.every(({ outcome, completed }) => outcome === "unknown" || (completed ?? 0) >= current.expiresFrom);
  if (mayExpire && tryOrders(rest, shown, NOTHING, claims)) return true;
  return rest.some((operation, index) => {
    const others = rest.filter((_, other) => other !== index);
    const isLate = others.some(
      ({ outcome, completed }) => outcome !== "unknown" && (completed ?? 0) < operation.invoked,
    );
    const applied = isLate ? undefined : apply(operation, shown, current);
    return applied !== undefined && tryOrders(others, shown, applied.next, [...claims, ...applied.claims]);
  });
}

function apply(
  operation: Operation,
  shown: ReadonlySet<string>,
  held: Held,
): { next: Held; claims: Claim[] } | undefined {
  const { op, value, expected, expectedValue, invoked, lifetime, result, conditionMet, found } = operation;
  const current = held.value;
  const claims: Claim[] = [];
  if (op === "get" || conditionMet === false) {
    if (result !== undefined && (result.value ?? undefined) !== current) return undefined;
    if (result?.version !== undefined && current !== undefined) {
      claims.push({ value: current, version: result.version, equal: true });
    }
    if (op === "create" && current === undefined) return undefined;
    if (expectedValue !== undefined && expectedValue === current) return undefined;
    if (op !== "create" && expected !== undefined && current !== undefined) {
      claims.push({ value: current, version: expected, equal: false });
    }
    return { next: held, claims };
  }
  if (op === "create" && current !== undefined) return undefined;
  if (expectedValue !== undefined && expectedValue !== current) return undefined;
  if (expected !== undefined) {
    if (current === undefined || !shown.has(expected)) return undefined;
    claims.push({ value: current, version: expected, equal: true });
  }
  if (op === "delete" && expected === undefined && found !== undefined && found !== (current !== undefined))
    return undefined;
  if (op === "delete") return { next: NOTHING, claims };
  const written = updated(op, current, value ?? "");
  if (op === "increment" && result !== undefined && result.value !== written) return undefined;
  if (result?.version !== undefined) claims.push({ value: written, version: result.version, equal: true });
  const keeps = op === "append" || (op === "increment" && current !== undefined);
  const expiresFrom = keeps ? held.expiresFrom : invoked + 0.99 * (lifetime ?? Infinity);
  return { next: { value: written, expiresFrom }, claims };
}

/** The value after a write. */
function updated(op: OperationName, current: string | undefined, value: string): string {
  if (op === "append") return `${current ?? ""}${value}`;
  return op === "increment" ? String(BigInt(current ?? 0) + BigInt(value)) : value;
}

function areConsistent(claims: readonly Claim[]): boolean {
  return claims.every((one) =>
    claims.every((other) => {
      if (!one.equal) return true;
      if (!other.equal) return one.value !== other.value || one.version !== other.version;
      return (one.value === other.value) === (one.version === other.version);
    }),
  );
}

export type Random = () => number;

export const below = (random: Random, limit: number): number => Math.floor(random() * limit);
export function pick<Item>(random: Random, items: readonly Item[]): Item {
  const item = items[below(random, items.length)];
  if (item === undefined) throw new Error("nothing to pick from");
  return item;
}

export interface Shape {
  readonly count: number;
  /**
   * Operation number n takes effect at about 100 n. It was sent and answered at most this much
   * earlier and later.
   */
  readonly stretch: number;
  /** Share of writes with an unknown outcome. */
  readonly unknownShare: number;
  /** Share of answers with more than the outcome, such as a version. */
  readonly tellingShare: number;
  readonly names: readonly OperationName[];
  /** Whether half of the values expire. */
  readonly lifetimes?: boolean;
}

/**
 * Runs random operations one after the other, and makes their intervals longer, so that they
 * overlap. The result is always linearizable.
 */
export function randomExecution(random: Random, shape: Shape): Operation[] {
  let current: { value: string; version: string; expiresFrom: number } | undefined;
  const shown: string[] = [];
  const operations: Operation[] = [];
  for (let place = 0; place < shape.count; place++) {
    const op = pick(random, shape.names);
    const point = 100 * place + 50;
    const invoked = point - below(random, shape.stretch);
    if (current && current.expiresFrom <= point && random() < 0.5) current = undefined;
    const base = { client: place, op, key: "k", invoked, completed: point + below(random, shape.stretch) };
    const expected = random() < 0.7 ? current?.version : shown.length > 0 ? pick(random, shown) : undefined;
    const conditional = op === "cas" || (op === "delete" && random() < 0.2);
    if (op === "cas" && expected === undefined) continue;
    const isUnknown = op !== "get" && random() < shape.unknownShare;
    // Real clients only name values that they have seen. Here the value must at least identify which
    // operation wrote it.
    const byValue =
      conditional && !isUnknown && current !== undefined && /^v\d+$/.test(current.value) && random() < 0.3;
    const lifetime = shape.lifetimes === true && writes(op) && random() < 0.5 ? 50 + below(random, 500) : undefined;
    const asked: Operation = {
      ...base,
      outcome: "ok",
      ...(writes(op) && { value: newValue(op, place) }),
      ...(lifetime !== undefined && { lifetime }),
      ...(byValue
        ? { expectedValue: current?.value ?? "" }
        : conditional && expected !== undefined && shown.includes(expected) && { expected }),
    };
    if (op === "cas" && asked.expected === undefined && !byValue) continue;
    const before = current === undefined ? { value: null } : { value: current.value, version: current.version };
    const met =
      op === "create" ? current === undefined : asked.expected === undefined || asked.expected === current?.version;
    const takesEffect = random() < 0.5;
    if (met && op !== "get" && (!isUnknown || takesEffect)) {
      const keeps = op === "append" || (op === "increment" && current !== undefined);
      const expiresFrom: number = keeps ? (current?.expiresFrom ?? Infinity) : invoked + 0.99 * (lifetime ?? Infinity);
      const value = updated(op, current?.value, asked.value ?? "");
      current = op === "delete" ? undefined : { value, version: `1.${place}`, expiresFrom };
    }
    if (isUnknown) {
      operations.push({ ...asked, completed: null, outcome: "unknown" });
      continue;
    }
    const telling = random() < shape.tellingShare;
    if (!met) {
      operations.push({ ...asked, outcome: "failed", conditionMet: false, ...(telling && { result: before }) });
      if (telling && before.value !== null && "version" in before) shown.push(before.version);
    } else if (op === "delete") {
      const found = telling && asked.expected === undefined && !byValue && { found: before.value !== null };
      operations.push({ ...asked, ...found });
    } else {
      const own = op === "increment" ? (current?.value ?? "") : (asked.value ?? "");
      const seen = op === "get" ? before : { value: own, version: `1.${place}` };
      const result = telling || !("version" in seen) ? seen : { value: seen.value };
      if ("version" in result) shown.push(result.version);
      operations.push({ ...asked, ...((op === "get" || op === "increment" || telling) && { result }) });
    }
  }
  return operations;
}

const writes = (op: OperationName): boolean => op !== "get" && op !== "delete";

function newValue(op: OperationName, place: number): string {
  if (op === "increment") return String(3n ** BigInt(place));
  return op === "append" ? `+v${place}` : `v${place}`;
}

/**
 * Changes one operation: its result, the version that it requires, whether it was refused, or its
 * time.
 */
export function mutate(random: Random, operations: readonly Operation[]): Operation[] {
  const index = below(random, operations.length);
  const values = operations.flatMap(({ value, conditionMet }) =>
    value === undefined || conditionMet === false ? [] : [value],
  );
  const versions = operations.flatMap(({ result }) => (result?.version === undefined ? [] : [result.version]));
  return operations.map((operation, place) => {
    if (place !== index || operation.outcome === "unknown") return operation;
    const { found, result, expected } = operation;
    if (expected !== undefined && random() < 0.5)
      return { ...operation, expected: pick(random, [...versions, expected]) };
    const isConditional = (expected ?? operation.expectedValue) !== undefined || operation.op === "create";
    if (isConditional && operation.outcome === "ok" && random() < 0.5) {
      const { result: _result, ...asked } = operation;
      return { ...asked, outcome: "failed", conditionMet: false };
    }
    if (found !== undefined) return { ...operation, found: !found };
    if (result !== undefined && (["get", "increment"].includes(operation.op) || operation.conditionMet === false)) {
      return { ...operation, result: { value: pick(random, [...values, null]) } };
    }
    return { ...operation, completed: operation.invoked };
  });
}

export function mutateOften(random: Random, operations: readonly Operation[], times: number): readonly Operation[] {
  return times === 0 ? operations : mutateOften(random, mutate(random, operations), times - 1);
}

export const ALL_NAMES: readonly OperationName[] = ["put", "get", "get", "delete", "cas", "create"];
export const WITH_APPENDS: readonly OperationName[] = [...ALL_NAMES, "append", "append"];
export const COUNTING: readonly OperationName[] = ["increment", "increment", "get", "delete"];

/** The history as it was known at that moment. */
export function knownBy(operations: readonly Operation[], moment: number): Operation[] {
  return operations
    .filter(({ invoked }) => invoked <= moment)
    .map((operation) => {
      if (operation.completed !== null && operation.completed <= moment) return operation;
      const { result: _result, conditionMet: _conditionMet, found: _found, ...asked } = operation;
      return { ...asked, completed: null, outcome: "unknown" };
    });
}

/** Adds a read at the end that returns an old value, which was overwritten long before. */
export function lateStaleRead(operations: readonly Operation[]): Operation[] {
  const reads = operations.filter(
    ({ op, outcome, result }) => op === "get" && outcome === "ok" && typeof result?.value === "string",
  );
  const old = reads[Math.floor(reads.length / 2)]?.result?.value ?? "ghost";
  const end = Math.max(...operations.map(({ completed }) => completed ?? 0));
  const between = { ...put([end + 1, end + 2], "between"), client: 0 };
  return [...operations, between, get([end + 3, end + 4], old)];
}
