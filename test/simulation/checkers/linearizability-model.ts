// Prepares the operations of one key for the linearizability search. Each becomes a numbered step:
// the state of the register that it needs, the state that it leaves, and until when it can take
// effect. Violations that show without a search are found here.
//
// linearizability.ts explains the ideas.

import { completion, counts, describe, isObserver, isRefused, writesValue } from "./linearizability-operation.ts";
import { resolveUpdates, type WholeOperation } from "./linearizability-updates.ts";
import type { Operation } from "./history.ts";

// States of the register. A number from 0 on means: the value of the step with this number.
export const ABSENT = -1;
/** A value that no later step needs. */
export const SPENT = -2;
// For steps that need, refuse or leave no particular state.
const ANY = -3;
export const NONE = -4;
export const UNCHANGED = -5;

/** A required operation. Steps are numbered in the order of their deadlines. */
export interface Step {
  readonly invoked: number;
  /**
   * The last moment at which it can take effect: its own answer, or the first answer that depends
   * on it.
   */
  readonly deadline: number;
  /** The state that it requires: a step, ABSENT or ANY. */
  readonly needs: number;
  /** The state in which it cannot take effect: a step, ABSENT or NONE. */
  readonly refuses: number;
  /** The state after it: this step, ABSENT or UNCHANGED. */
  readonly leaves: number;
}

/** Layer n is the time of the deadline of step n. The layer after the last one means "never". */
export interface Model {
  readonly steps: readonly Step[];
  /**
   * For each layer: the steps that were sent by then and whose deadline is not over, in order of
   * deadline.
   */
  readonly active: readonly (readonly number[])[];
  /**
   * For each step that writes: the last layer in which a step that needs, or refuses, its value
   * becomes active. -1: none.
   */
  readonly lastNeeded: readonly number[];
  readonly lastRefused: readonly number[];
  /** For each step. Steps of the same kind are interchangeable. */
  readonly kind: readonly string[];
  readonly optional: Optional;
}

/** Unknown writes that no client has observed. */
interface Optional {
  /** For each layer: how many were sent by then. */
  readonly puts: readonly number[];
  readonly creates: readonly number[];
  readonly deletes: readonly number[];
  /**
   * For each step that writes: the first layer in which an unknown cas may overwrite its value, and
   * in which an unknown conditional delete may remove it or it may expire. There is no need to
   * count them, because a value is replaced only once.
   */
  readonly overwritten: ReadonlyMap<number, number>;
  readonly deleted: ReadonlyMap<number, number>;
}

/** Which operation wrote a value or a version. */
interface Bindings {
  readonly byValue: ReadonlyMap<string, WholeOperation>;
  readonly byVersion: ReadonlyMap<string, WholeOperation>;
  /** Whether a value can have several versions, because `expire` gives it a new one. */
  readonly renews: boolean;
}

/** @returns the model, or why no order can exist */
export function buildModel(all: readonly Operation[]): Model | string {
  const resolved = resolveUpdates(all);
  if (typeof resolved === "string") return resolved;
  const operations = resolved.filter(counts);
  const renews = all.some(({ op }) => op === "expire");
  const bindings = bind(operations, renews);
  if (typeof bindings === "string") return bindings;
  const required = requiredOperations(operations, bindings);
  if (typeof required === "string") return required;
  const deadlines = findDeadlines(required, bindings);
  const late = [...required].find((operation) => deadlineOf(deadlines, operation) < operation.invoked);
  if (late !== undefined) return `its effect was seen before it was sent: ${describe(late)}`;
  const ordered = [...required].sort((a, b) => deadlineOf(deadlines, a) - deadlineOf(deadlines, b));
  const numbers = new Map(ordered.map((operation, index) => [operation, index]));
  const steps = ordered.map((operation) => toStep(operation, deadlineOf(deadlines, operation), bindings, numbers));
  const intruder = findIntruder(steps);
  if (intruder !== undefined) {
    const [owner, guest] = intruder.map((step) => describe(ordered[step] ?? NO_OPERATION));
    return `${owner} and ${guest} had to be in effect at the same time`;
  }
  return assemble(steps, operations, bindings, numbers);
}

function bind(operations: readonly WholeOperation[], renews: boolean): Bindings | string {
  const byValue = new Map<string, WholeOperation>();
  for (const operation of operations) {
    if (writesValue(operation) && !isRefused(operation)) byValue.set(operation.value ?? "", operation);
  }
  const byVersion = new Map<string, WholeOperation>();
  const versions = new Map<Operation, string>();
  for (const operation of operations) {
    const shown = operation.result;
    const showsNone = isObserver(operation) ? shown?.value === null : !writesValue(operation);
    if (shown === undefined || showsNone) continue;
    const write = isObserver(operation) ? byValue.get(shown.value ?? "") : operation;
    if (write === undefined) return `it shows a value that no operation wrote: ${describe(operation)}`;
    if (shown.version === undefined) continue;
    const owner = byVersion.get(shown.version) ?? write;
    if (owner !== write)
      return `version ${shown.version} belongs to two writes: ${describe(owner)} and ${describe(write)}`;
    const known = versions.get(write) ?? shown.version;
    if (known !== shown.version && !renews)
      return `the write ${describe(write)} had version ${known}, then ${shown.version}`;
    byVersion.set(shown.version, write);
    versions.set(write, shown.version);
  }
  return { byValue, byVersion, renews };
}

/**
 * All acknowledged and refused operations, and the unknown writes that they depend on, directly or
 * not.
 */
function requiredOperations(operations: readonly WholeOperation[], bindings: Bindings): Set<WholeOperation> | string {
  const required = new Set(operations.filter(({ outcome }) => outcome !== "unknown"));
  for (const operation of required) {
    // This loop also visits the operations that are added here.
    const basis = basisOf(operation, bindings);
    if (basis !== undefined) required.add(basis);
    else if (!isObserver(operation) && (operation.expected ?? operation.basis ?? undefined) !== undefined)
      return `it succeeded on condition of a version or value that no answer has shown: ${describe(operation)}`;
  }
  return required;
}

/** The write that must be current when the operation takes effect, if that is known. */
function basisOf(operation: WholeOperation, bindings: Bindings): WholeOperation | undefined {
  if (!isObserver(operation)) return namedBy(operation, bindings);
  const { value } = operation.result ?? {};
  return typeof value === "string" ? bindings.byValue.get(value) : undefined;
}

/** The write that a condition names. */
function namedBy({ expected, basis }: WholeOperation, { byValue, byVersion }: Bindings): WholeOperation | undefined {
  if (expected !== undefined) return byVersion.get(expected);
  return typeof basis === "string" ? byValue.get(basis) : undefined;
}

function findDeadlines(required: ReadonlySet<WholeOperation>, bindings: Bindings): Map<Operation, number> {
  const deadlines = new Map<Operation, number>();
  for (const operation of required) deadlines.set(operation, completion(operation));
  // In this order one pass is nearly always enough. The loop ends, because deadlines only get
  // earlier.
  const latestFirst = [...required].sort((a, b) => b.invoked - a.invoked);
  for (let changed = true; changed;) {
    changed = false;
    for (const operation of latestFirst) {
      const basis = basisOf(operation, bindings);
      if (basis === undefined || deadlineOf(deadlines, basis) <= deadlineOf(deadlines, operation)) continue;
      deadlines.set(basis, deadlineOf(deadlines, operation));
      changed = true;
    }
  }
  return deadlines;
}

const deadlineOf = (deadlines: ReadonlyMap<Operation, number>, operation: Operation): number =>
  deadlines.get(operation) ?? Infinity;

function toStep(
  operation: WholeOperation,
  deadline: number,
  bindings: Bindings,
  numbers: ReadonlyMap<Operation, number>,
): Step {
  const numberOf = (write: Operation | undefined): number => (write && numbers.get(write)) ?? NONE;
  const { op, invoked, result, basis, expected, found } = operation;
  const named = basis === null ? ABSENT : numberOf(namedBy(operation, bindings));
  const step = { invoked, deadline, needs: named === NONE ? ANY : named, refuses: NONE, leaves: UNCHANGED };
  if (isObserver(operation)) {
    const seen = result === undefined ? ANY : result.value === null ? ABSENT : numberOf(basisOf(operation, bindings));
    // If `expire` gives values new versions, a refused version says nothing about the value.
    const refused = isRefused(operation) && !(bindings.renews && expected !== undefined) ? named : NONE;
    return { ...step, needs: seen, refuses: found === true ? ABSENT : refused };
  }
  if (op !== "delete") return { ...step, leaves: numberOf(operation) };
  if (expected === undefined && found === false) return { ...step, needs: ABSENT };
  return { ...step, refuses: found === true ? ABSENT : NONE, leaves: ABSENT };
}

/**
 * From the first deadline of the steps that belong to a value, to the last time that such a step
 * was sent. If `from` < `to`, the value was there all that time.
 */
interface Zone {
  readonly from: number;
  readonly to: number;
}

/**
 * @returns a write, and a step that had to take effect while the value of that write was there, and
 * cannot
 */
function findIntruder(steps: readonly Step[]): [owner: number, guest: number] | undefined {
  const zones = findZones(steps);
  for (const [owner, { from, to }] of zones) {
    if (from >= to) continue;
    for (const [guest, step] of steps.entries()) {
      if (from < step.invoked && step.deadline < to && !fitsBeside(step, owner)) return [owner, guest];
      const zone = guest === owner ? undefined : zones.get(guest);
      if (zone !== undefined && from < zone.to && zone.from < to) return [owner, guest];
    }
  }
  return undefined;
}

function findZones(steps: readonly Step[]): Map<number, Zone> {
  const zones = new Map<number, Zone>();
  const extend = (write: number, { deadline, invoked }: Step): void => {
    const { from, to } = zones.get(write) ?? { from: Infinity, to: -Infinity };
    zones.set(write, { from: Math.min(from, deadline), to: Math.max(to, invoked) });
  };
  steps.forEach((step) => {
    if (step.needs >= 0) extend(step.needs, step);
    if (step.leaves >= 0) extend(step.leaves, step);
  });
  return zones;
}

/** Whether a step can take effect in a state. */
export const admits = (step: Step, state: number): boolean =>
  (step.needs === ANY || step.needs === state) && step.refuses !== state;

/** Whether a step can take effect while the value of `write` is there before and after it. */
function fitsBeside(step: Step, write: number): boolean {
  return step.leaves === write || (admits(step, write) && step.leaves === UNCHANGED);
}

function assemble(
  steps: readonly Step[],
  operations: readonly WholeOperation[],
  bindings: Bindings,
  numbers: ReadonlyMap<Operation, number>,
): Model {
  const layerOf = firstLayerFinder(steps);
  const active: number[][] = steps.map(() => []);
  const lastNeeded = steps.map(() => -1);
  const lastRefused = steps.map(() => -1);
  steps.forEach((step, index) => {
    const first = layerOf(step.invoked);
    for (let layer = first; layer <= index; layer++) active[layer]?.push(index);
    if (step.needs >= 0) lastNeeded[step.needs] = Math.max(first, lastNeeded[step.needs] ?? -1);
    if (step.refuses >= 0) lastRefused[step.refuses] = Math.max(first, lastRefused[step.refuses] ?? -1);
  });
  const optional = gatherOptional(operations, layerOf, steps.length, numbers, bindings);
  const kind = steps.map(({ needs, refuses, leaves }, index) => {
    const nameless =
      leaves === ABSENT ||
      ((lastNeeded[index] ?? -1) < 0 && (lastRefused[index] ?? -1) < 0 && !optional.deleted.has(index));
    return nameless ? `${needs} ${refuses} ${leaves === ABSENT ? "delete" : "write"}` : `${index}`;
  });
  return { steps, active, lastNeeded, lastRefused, kind, optional };
}

/** For the type checker only: every step has an operation. */
const NO_OPERATION: Operation = { client: -1, op: "get", key: "", invoked: 0, completed: null, outcome: "unknown" };

/** Finds the first layer whose deadline is not before a time. */
function firstLayerFinder(steps: readonly Step[]): (time: number) => number {
  return (time) => {
    let low = 0;
    let high = steps.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((steps[middle]?.deadline ?? Infinity) < time) low = middle + 1;
      else high = middle;
    }
    return low;
  };
}

function gatherOptional(
  operations: readonly WholeOperation[],
  layerOf: (time: number) => number,
  layers: number,
  numbers: ReadonlyMap<Operation, number>,
  bindings: Bindings,
): Optional {
  const supply = { puts: zeros(layers), creates: zeros(layers), deletes: zeros(layers) };
  const overwritten = new Map<number, number>();
  const deleted = new Map<number, number>();
  const use = (uses: Map<number, number>, write: Operation | undefined, layer: number): void => {
    const step = write && numbers.get(write);
    if (step !== undefined && layer < layers) uses.set(step, Math.min(layer, uses.get(step) ?? layer));
  };
  for (const operation of operations) {
    const { op, expected, basis, invoked, expiresFrom = Infinity } = operation;
    const expires = writesValue(operation) && !isRefused(operation) ? layerOf(expiresFrom) : layers;
    if (numbers.has(operation)) {
      use(deleted, operation, expires);
      continue;
    }
    const layer = layerOf(invoked);
    increaseFrom(supply.deletes, expires);
    if (op === "create") increaseFrom(supply.creates, layer);
    // `use` skips a condition on a write that no client has observed.
    else if ((expected ?? basis) !== undefined)
      use(op === "delete" ? deleted : overwritten, namedBy(operation, bindings), layer);
    else increaseFrom(op === "delete" ? supply.deletes : supply.puts, layer);
  }
  return { ...supply, overwritten, deleted };
}

const zeros = (length: number): number[] => Array.from({ length }, () => 0);

function increaseFrom(counters: number[], start: number): void {
  for (let index = start; index < counters.length; index++) counters[index] = (counters[index] ?? 0) + 1;
}
