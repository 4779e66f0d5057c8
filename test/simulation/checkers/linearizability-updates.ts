// Appends, increments and lifetimes for the linearizability checker. What an update writes depends
// on what it finds. Here each update becomes a write of a whole value on a condition, which is what
// the model knows:
//
//   put "a", append "+b", append "+c", get "a+b+c"
//   →   append "a+b" if the value is "a", append "a+b+c" if the value is "a+b"
//
// Every write adds a text of its own. So a value shows which writes made it and in which order, and
// one that was applied twice, or to an old value, shows at once. Counters become such texts first.

import { compare, parsePair } from "../../../shared/model/record.ts";
import type { Operation } from "./history.ts";
import { describe, isRefused } from "./linearizability-operation.ts";

/** An operation whose `value`, if it writes, is the whole value that it leaves. */
export interface WholeOperation extends Operation {
  /** The value that it requires. Null: the key has to be absent. */
  readonly basis?: string | null;
  /** When the value that it leaves may expire at the earliest. */
  readonly expiresFrom?: number;
}

/** A key lives for at least this share of its lifetime (E2). */
const LIVES_AT_LEAST = 0.99;

/** @returns the operations of one key in their new form, or why no order can exist */
export function resolveUpdates(operations: readonly Operation[]): readonly WholeOperation[] | string {
  const texts = operations.some(({ op }) => op === "increment") ? withCountersAsText(operations) : operations;
  if (typeof texts === "string") return texts;
  const wholes = findWholes(texts);
  if (typeof wholes === "string") return wholes;
  const resolved = texts.map((operation) => resolve(operation, wholes));
  const wrong = resolved.find(
    ({ op, outcome, value, result }) => op === "increment" && outcome === "ok" && result?.value !== value,
  );
  if (wrong) return `it was answered with a value that it did not write: ${describe(wrong)}`;
  const revived = findRevived(resolved);
  if (revived !== undefined) return revived;
  return withExpiry(resolved);
}

const isUpdate = ({ op }: Operation): boolean => op === "append" || op === "increment";

/** Whole values that answers have shown, by the text that was added last. */
function findWholes(operations: readonly Operation[]): ReadonlyMap<string, string> | string {
  const wholes = new Map<string, string>();
  for (const { op, result } of operations) {
    // The response to an append lacks the whole value.
    let whole = op === "append" ? "" : (result?.value ?? "");
    for (let end = whole.lastIndexOf("+"); end >= 0; end = whole.lastIndexOf("+")) {
      const added = whole.slice(end);
      const known = wholes.get(added);
      if (known === whole) break;
      if (known !== undefined) return `"${added}" was added twice: "${known}" and "${whole}" were there`;
      wholes.set(added, whole);
      whole = whole.slice(0, end);
    }
  }
  return wholes;
}

function resolve(operation: Operation, wholes: ReadonlyMap<string, string>): WholeOperation {
  const { op, value = "", expectedValue } = operation;
  if (op === "create") return { ...operation, basis: null };
  if (expectedValue !== undefined) return { ...operation, basis: expectedValue };
  if (!isUpdate(operation) || isRefused(operation)) return operation;
  const whole = wholes.get(value);
  // No client has observed its result: a write of some value.
  if (whole === undefined) return { ...operation, value: `…${value}` };
  return { ...operation, value: whole, basis: whole.slice(0, -value.length) || null };
}

/**
 * Finds an update of a value that had been deleted. Versions order the writes of a key, so they
 * show it even if all three operations were sent together.
 */
function findRevived(operations: readonly WholeOperation[]): string | undefined {
  const writers = new Map(operations.map((operation) => [operation.value, operation]));
  const deletes = operations.filter(({ op }) => op === "delete");
  for (const operation of deletes.length === 0 ? [] : operations) {
    const { basis: value } = operation;
    const basis = isUpdate(operation) && typeof value === "string" ? writers.get(value) : undefined;
    const between = deletes.find((one) => basis && isBefore(basis, one) && isBefore(one, operation));
    if (between) return `${describe(operation)} has changed a value that was deleted before: ${describe(between)}`;
  }
  return undefined;
}

/** Whether the answers show that one took effect before the other. */
function isBefore({ result: first }: Operation, { result: second }: Operation): boolean {
  const [a, b] = [parsePair(first?.version ?? ""), parsePair(second?.version ?? "")];
  return a !== undefined && b !== undefined && compare(a, b) < 0;
}

// Counters. Each increment adds another power of three, so a number shows which of them are in it:
// 13 is 1 + 3 + 9. Their order follows from the other numbers that were seen: after 4 it is
// "+1+3+9".

interface Sum {
  readonly terms: readonly string[];
  readonly text: string;
}

function withCountersAsText(operations: readonly Operation[]): readonly WholeOperation[] | string {
  const invoked = new Map(operations.map((operation) => [operation.value, operation.invoked]));
  /** The increment that was answered with a number, if there is one. */
  const answered = new Map<string, string | undefined>();
  for (const { op, outcome, value, result } of operations) {
    const number = result?.value;
    if (typeof number !== "string") continue;
    const own = op === "increment" && outcome === "ok" ? value : undefined;
    if (own !== undefined && answered.get(number) !== undefined) return `two increments were answered with ${number}`;
    answered.set(number, own ?? answered.get(number));
  }
  const numbers = [...answered].map(([number, last]) => ({ number, last, terms: termsOf(number) }));
  const sums = new Map<string, Sum>();
  /** By the increment that stands first in a counter: the earliest expiry that the counter may have. */
  const expiries = new Map<string | undefined, number>();
  for (const { number, last, terms } of numbers.sort((a, b) => a.terms.length - b.terms.length)) {
    if (new Set(terms).size < terms.length) return `an increment was counted twice: ${number} is ${terms.join(" + ")}`;
    const before = [...sums.values()].findLast((sum) => sum.terms.some((term) => terms.includes(term)));
    if (before?.terms.every((term) => terms.includes(term)) === false)
      return `an increment was lost: ${terms.join(" + ")} does not follow ${before.terms.join(" + ")}`;
    const rank = (term: string): number => (term === last ? Infinity : (invoked.get(term) ?? 0));
    const added = terms.filter((term) => before?.terms.includes(term) !== true).sort((a, b) => rank(a) - rank(b));
    sums.set(number, { terms, text: [before?.text ?? "", ...added].join("+") });
    if (before || added.length < 2) continue;
    // No answer shows which of these has created the counter, and so has set its expiry.
    const creators = operations.filter(({ value = "" }) => value !== last && added.includes(value));
    expiries.set(added[0], Math.min(...creators.map(ownExpiry)));
  }
  const textOf = (number: string): string => sums.get(number)?.text ?? number;
  return operations.map((operation) => {
    const { value, expectedValue, result } = operation;
    return {
      ...operation,
      ...(value !== undefined && { value: `+${value}` }),
      ...(expiries.has(value) && { expiresFrom: expiries.get(value)! }),
      ...(expectedValue !== undefined && { expectedValue: textOf(expectedValue) }),
      ...(typeof result?.value === "string" && { result: { ...result, value: textOf(result.value) } }),
    };
  });
}

/** The powers of three that add up to a number. */
function termsOf(number: string): string[] {
  const digits = BigInt(number).toString(3).split("").reverse();
  return digits.flatMap((digit, place) => Array.from({ length: Number(digit) }, () => String(3n ** BigInt(place))));
}

// Lifetimes.

/** An append or increment keeps the expiry of the value that it finds. */
function withExpiry(operations: readonly WholeOperation[]): readonly WholeOperation[] {
  if (operations.every(({ lifetime }) => lifetime === undefined)) return operations;
  const writers = new Map(operations.map((operation) => [operation.value, operation]));
  const firstOf = (some: readonly WholeOperation[]): number => Math.min(Infinity, ...some.map(ownExpiry));
  const first = firstOf(operations);
  const renewals = operations.filter(({ op, outcome }) => op === "expire" && outcome !== "failed");
  const expiresFrom = (operation: WholeOperation | undefined): number => {
    if (!operation) return first;
    const { value, basis } = operation;
    const own =
      typeof basis === "string" && isUpdate(operation) ? expiresFrom(writers.get(basis)) : ownExpiry(operation);
    const isSeen = basis !== undefined || !isUpdate(operation);
    // Which value an `expire` has found is not always known.
    const renewed = renewals.filter(({ result }) => typeof result?.value !== "string" || result.value === value);
    return isSeen ? Math.min(own, firstOf(renewed)) : first;
  };
  return operations.map((operation) => ({ ...operation, expiresFrom: expiresFrom(operation) }));
}

function ownExpiry({ invoked, lifetime = Infinity, expiresFrom }: WholeOperation): number {
  return expiresFrom ?? invoked + LIVES_AT_LEAST * lifetime;
}
