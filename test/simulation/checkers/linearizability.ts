// Checks whether a history is linearizable: is there one order of the operations, consistent with
// real time, in which every answer is what a single register would have given (Herlihy and Wing
// 1990)?
//
// The rules of the register:
//
// - The key is absent at first. `put` sets a value, and `delete` removes it. `create` requires that
//   the key is absent. `cas` requires a version or a value.
// - A refused condition counts as a read: at some moment the condition was false (C7). Any
//   other `failed` means that the operation had no effect.
// - An `unknown` write takes effect at any time after it was sent, or never (C8).
//
// Each key is searched by itself, with the algorithm of Wing and Gong and Lowe's just-in-time
// linearization. No value is written twice, so a value shows which operation wrote it. That keeps
// the search small:
//
// - If a client has read the value of an unknown write, the write has happened, and before the
//   first answer that shows it. So it is a required operation with that deadline.
// - An overwritten value never returns. So a value can be overwritten only when everything that
//   needs it is in the order. All values that no later step needs are the same state, SPENT.
// - Reads are put into the order as soon as they fit. Writes that no step needs are
//   interchangeable, so only the one with the earliest deadline is tried.
// - If an answer shows a value, and a request that was sent later still finds it, the value was
//   there all the time between them. So nothing else was. Most violations are found like this,
//   without a search (Gibbons and Korach 1997).
// - Unobserved unknown writes are optional. A refused condition may need an unknown put,
//   and an absent key may need an unknown delete. An optional write is used only if another
//   operation needs it at once. An order that has used fewer of them is never worse.
//
// The history must not have reads at level `one`, because they may return old values. Conditions
// may only name versions that an answer has shown.
//
// linearizability-operation.ts has the properties of one operation, linearizability-model.ts the
// model of one key, and linearizability-search.ts the search. This file has the verdict and its
// explanation.

import type { Operation } from "./history.ts";
import { buildModel } from "./linearizability-model.ts";
import { completion, counts, describe, validate } from "./linearizability-operation.ts";
import { search, type Verdict } from "./linearizability-search.ts";

export type CheckResult =
  | { readonly ok: true; readonly operations: number; readonly undecided?: never }
  | { readonly ok: false; readonly key: string; readonly explanation: string; readonly undecided?: never }
  | { readonly undecided: true; readonly key: string; readonly ok?: never };

export interface CheckOptions {
  /** Most configurations to try for one key, which is undecided after that. */
  readonly stepsMax?: number;
}

/** Takes seconds. */
const STEPS_MAX = 500_000;
/** Operations shown in an explanation. */
const SHOWN_MAX = 24;

/**
 * Checks each key by itself. A violation of one key outweighs undecided ones.
 * @throws Error for a malformed history, such as two writes of the same value to one key
 */
export function checkHistory(operations: readonly Operation[], options: CheckOptions = {}): CheckResult {
  const stepsMax = options.stepsMax ?? STEPS_MAX;
  let undecided: string | undefined;
  for (const [key, ofKey] of groupByKey(operations)) {
    validate(key, ofKey);
    const verdict = checkKey(ofKey, stepsMax);
    if (verdict.kind === "violation") {
      return {
        ok: false,
        key,
        // On demand, because it repeats the search many times.
        get explanation() {
          return explain(key, ofKey, stepsMax, verdict.reason);
        },
      };
    }
    if (verdict.kind === "undecided") undecided ??= key;
  }
  return undecided === undefined ? { ok: true, operations: operations.length } : { undecided: true, key: undecided };
}

function checkKey(operations: readonly Operation[], stepsMax: number): Verdict {
  const model = buildModel(operations);
  return typeof model === "string" ? { kind: "violation", reason: model } : search(model, stepsMax);
}

function groupByKey(operations: readonly Operation[]): Map<string, Operation[]> {
  const groups = new Map<string, Operation[]>();
  for (const operation of operations) {
    const group = groups.get(operation.key);
    if (group === undefined) groups.set(operation.key, [operation]);
    else group.push(operation);
  }
  return groups;
}

/**
 * Finds the first answer that makes the history fail. All prefixes of a linearizable history are
 * linearizable, so a binary search finds it.
 */
function explain(key: string, operations: readonly Operation[], stepsMax: number, reason: string): string {
  const moments = [...new Set(operations.filter(counts).map(completion))].filter(Number.isFinite).sort((a, b) => a - b);
  let low = 0;
  let high = moments.length - 1;
  let why = reason;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const verdict = checkKey(prefixUntil(operations, moments[middle] ?? Infinity), stepsMax);
    if (verdict.kind !== "violation") low = middle + 1;
    else {
      high = middle;
      why = verdict.reason;
    }
  }
  return render(key, prefixUntil(operations, moments[high] ?? Infinity), moments[high] ?? Infinity, why);
}

/** The history as it was known at that moment. Operations without an answer are unknown. */
function prefixUntil(operations: readonly Operation[], moment: number): Operation[] {
  return operations
    .filter(({ invoked }) => invoked <= moment)
    .map((operation) => {
      if (operation.completed !== null && operation.completed <= moment) return operation;
      const { result: _result, conditionMet: _conditionMet, found: _found, ...asked } = operation;
      return { ...asked, completed: null, outcome: "unknown" };
    });
}

function render(key: string, prefix: readonly Operation[], moment: number, reason: string): string {
  const relevant = prefix.filter(counts);
  const isCulprit = (operation: Operation): boolean => completion(operation) === moment;
  const culprits = relevant.filter(isCulprit);
  const others = relevant.filter((operation) => !isCulprit(operation));
  const shown = new Set([...culprits, ...byRelevance(others, culprits)].slice(0, SHOWN_MAX));
  const lines = relevant.filter((operation) => shown.has(operation)).sort((a, b) => a.invoked - b.invoked);
  const hidden = relevant.length - lines.length;
  return [
    `key ${key} is not linearizable since the answer at ${moment}, which is marked with >: ${reason}.`,
    ...(hidden > 0 ? [`  (${hidden} operations left out)`] : []),
    ...lines.map((operation) => `${isCulprit(operation) ? ">" : " "} ${describe(operation)}`),
  ].join("\n");
}

/** First some operations with the same value or version, then the latest ones. */
function byRelevance(others: readonly Operation[], culprits: readonly Operation[]): Operation[] {
  const marksOf = ({ value, expected, result }: Operation): string[] =>
    [value, expected, result?.value, result?.version].filter((mark) => typeof mark === "string");
  const marks = new Set(culprits.flatMap(marksOf));
  const isLinked = (operation: Operation): boolean => marksOf(operation).some((mark) => marks.has(mark));
  const latestFirst = [...others].sort((a, b) => (b.completed ?? b.invoked) - (a.completed ?? a.invoked));
  const linked = latestFirst.filter(isLinked);
  const near = latestFirst.slice(0, SHOWN_MAX / 2);
  return [...linked.slice(0, SHOWN_MAX / 4), ...linked.slice(-SHOWN_MAX / 4), ...near];
}
