// An explicit-state model checker: visits every state that a model can reach.
//
// The search is depth first, and remembers 64-bit fingerprints instead of states. Among ten million
// states, the chance that two collide is about three in a million. After a violation, a
// breadth-first search finds the shortest trace.

/** Modifies a copy of the state. @returns a text if that breaks an invariant */
export type Change<State> = (state: State) => string | undefined | void;
export type Step<State> = (label: string, change: Change<State>) => void;

/**
 * A state is a tree of arrays, plain objects, 32-bit integers, booleans, strings and null. Field
 * names are not part of its fingerprint, so objects in one place need the same fields.
 */
export interface Model<State> {
  readonly initial: State;
  /** Calls `step` for each enabled action. */
  next(state: State, step: Step<State>): void;
  /** Brings equivalent states into one form, in place. */
  normalize?(state: State): void;
}

export interface Exploration {
  readonly states: number;
  readonly violation: string | undefined;
}

/** Stops at the first violation. */
export function explore<State>(model: Model<State>): Exploration {
  const seen = new SeenStates();
  const stack = [model.initial];
  const violations: string[] = [];
  seen.add(model.initial);
  while (stack.length > 0 && violations.length === 0) {
    const state = stack.pop() as State;
    model.next(state, (_label, change) => {
      const after = copy(state);
      const violation = change(after);
      if (typeof violation === "string") violations.push(violation);
      model.normalize?.(after);
      if (seen.add(after)) stack.push(after);
    });
  }
  return { states: seen.size, violation: violations[0] };
}

interface Path {
  readonly label: string;
  readonly before: Path | undefined;
}

/** The labels of the fewest steps to a violation. Empty if there is none. */
export function shortestTrace<State>(model: Model<State>): string[] {
  const seen = new SeenStates();
  let level: { state: State; path?: Path }[] = [{ state: model.initial }];
  while (level.length > 0) {
    const following: typeof level = [];
    const violating: Path[] = [];
    for (const { state, path: before } of level) {
      model.next(state, (label, change) => {
        const after = copy(state);
        const violation = change(after);
        if (typeof violation === "string") violating.push({ label: `${label}: ${violation}`, before });
        else if (seen.add(after)) following.push({ state: after, path: { label, before } });
      });
      if (violating.length > 0) return labelsOf(violating[0]);
    }
    level = following;
  }
  return [];
}

function labelsOf(path: Path | undefined): string[] {
  return path ? [...labelsOf(path.before), path.label] : [];
}

/** Several times as fast as `structuredClone`. */
function copy<Value>(value: Value): Value {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(copy) as Value;
  const result = { ...value };
  for (const name in result) if (typeof result[name] === "object") result[name] = copy(result[name]);
  return result;
}

/** Marks in a fingerprint, far from the numbers that models use. */
const [NOTHING, BEGIN, END] = [0x7a00_0001, 0x7b00_0002, 0x7c00_0003];

/** A hash set with linear probing. Each entry is two integers, of which the second is never 0. */
class SeenStates {
  size = 0;
  #table = new Int32Array(1 << 17);
  #low = 0;
  #high = 0;

  /** @returns whether the state is new */
  add(state: unknown): boolean {
    if (this.size * 3 > this.#table.length) this.#grow();
    this.#low = 1;
    this.#high = 2;
    this.#hash(state);
    return this.#insert(this.#low, this.#high || 1);
  }

  #hash(value: unknown): void {
    if (typeof value === "number" || typeof value === "boolean") return this.#mix(Number(value));
    if (value === null || value === undefined) return this.#mix(NOTHING);
    this.#mix(BEGIN);
    if (typeof value === "string") for (let at = 0; at < value.length; at++) this.#mix(value.charCodeAt(at));
    else if (Array.isArray(value)) for (const item of value) this.#hash(item);
    else for (const name in value) this.#hash((value as Record<string, unknown>)[name]);
    this.#mix(END);
  }

  #mix(number: number): void {
    const low = Math.imul(this.#low ^ (number + 3), 0x9e37_79b1);
    const high = Math.imul(this.#high + number + 7, 0x85eb_ca6b);
    this.#low = low ^ (low >>> 15);
    this.#high = high ^ (high >>> 13);
  }

  #insert(low: number, high: number): boolean {
    const table = this.#table;
    const mask = table.length - 1;
    let at = (low << 1) & mask;
    for (; table[at + 1] !== 0; at = (at + 2) & mask) if (table[at] === low && table[at + 1] === high) return false;
    table[at] = low;
    table[at + 1] = high;
    this.size++;
    return true;
  }

  #grow(): void {
    const old = this.#table;
    this.#table = new Int32Array(old.length * 2);
    this.size = 0;
    for (let at = 0; at < old.length; at += 2) if (old[at + 1] !== 0) this.#insert(old[at]!, old[at + 1]!);
  }
}
