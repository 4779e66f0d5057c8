// Properties of single operations, for the linearizability checker: whether an operation wrote or
// saw something, whether it is malformed, and how it is printed.

import type { Operation } from "./history.ts";

export const writesValue = ({ op }: Operation): boolean => op !== "get" && op !== "delete" && op !== "expire";
/** Whether its condition was false (C7). */
export const isRefused = ({ outcome, conditionMet }: Operation): boolean =>
  outcome === "failed" && conditionMet === false;
/** Whether it leaves the value as it is: a get, another lifetime, or a refused condition. */
export const isObserver = (operation: Operation): boolean =>
  operation.op === "get" || operation.op === "expire" || isRefused(operation);
/** Whether it can have had an effect, or has seen something. All others are ignored. */
export const counts = (operation: Operation): boolean =>
  operation.outcome === "ok" || isRefused(operation) || (operation.outcome === "unknown" && !isObserver(operation));

/**
 * @throws Error if an operation of this key is malformed, or writes the same value as another one
 */
export function validate(key: string, operations: readonly Operation[]): void {
  const values = new Set<string>();
  for (const operation of operations) {
    const wrong = malformation(operation) ?? repeatedValue(operation, values);
    if (wrong !== undefined) throw new Error(`malformed history of key ${key}: ${wrong}: ${describe(operation)}`);
  }
}

function malformation(operation: Operation): string | undefined {
  const { op, value, expected, expectedValue, invoked, completed, outcome, result, conditionMet } = operation;
  const requires = expected ?? expectedValue;
  if (Number.isNaN(invoked) || (completed !== null && !(completed >= invoked)))
    return "completed before it was invoked";
  if (completed === null && outcome !== "unknown") return "an outcome without a time";
  if (writesValue(operation) && value === undefined) return "a write without its value";
  if (op === "append" && value?.lastIndexOf("+") !== 0) return 'an append adds one text that begins with "+"';
  if (op === "cas" && requires === undefined) return "a cas without the version or value that it requires";
  if (requires !== undefined && op !== "cas" && op !== "delete") return "only cas and delete require a version";
  if (op === "get" && outcome === "ok" && result === undefined) return "a get that shows nothing";
  if (outcome === "unknown" && result !== undefined) return "an unknown outcome that shows something";
  if (conditionMet === false && outcome !== "failed") return "a refused condition is a failed operation";
  if (conditionMet === false && op !== "create" && op !== "increment" && requires === undefined)
    return "a refusal without a condition";
  return undefined;
}

function repeatedValue(operation: Operation, values: Set<string>): string | undefined {
  if (!writesValue(operation) || operation.value === undefined || operation.outcome === "failed") return undefined;
  if (values.has(operation.value)) return "values must be unique per key, and this one was written before";
  values.add(operation.value);
  return undefined;
}

/** When it was answered; Infinity for an unknown outcome. */
export const completion = ({ outcome, completed }: Operation): number =>
  outcome === "unknown" ? Infinity : (completed ?? Infinity);

/** Whether an ok answer shows only the value that was written. */
const hidesResult = (op: Operation["op"]): boolean => !["get", "increment", "expire"].includes(op);

/** One line with the times, the client, the request and the answer. */
export function describe(operation: Operation): string {
  const { client, op, value, expected, expectedValue, lifetime, invoked, completed, outcome } = operation;
  const { result, conditionMet, found } = operation;
  const quoted = (text: string | null): string => (text === null ? "absent" : JSON.stringify(text));
  const asked = [
    op,
    value === undefined ? "" : quoted(value),
    expected === undefined ? "" : `if version ${expected}`,
    expectedValue === undefined ? "" : `if value ${quoted(expectedValue)}`,
    lifetime === undefined ? "" : `for ${lifetime}`,
  ];
  const answered = [
    outcome === "unknown" ? "unknown" : conditionMet === false ? "refused" : outcome,
    result === undefined || (outcome === "ok" && hidesResult(op)) ? "" : quoted(result.value),
    result?.version === undefined ? "" : `(version ${result.version})`,
    found === undefined ? "" : found ? "(found)" : "(not found)",
  ];
  const join = (words: readonly string[]): string => words.filter((word) => word !== "").join(" ");
  return `[${invoked}, ${completed ?? "…"}] client ${client}: ${join(asked)} -> ${join(answered)}`;
}
