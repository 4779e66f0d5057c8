// The keys that the stores are filled with, and the check of an answer.
import assert from "node:assert/strict";
import { VALUE_BYTES } from "../load/workload.ts";

export type Pair = readonly [key: string, value: string];

/** The small input of a row, and the keys of one user. */
export const FEW = 10;
export const LARGE_BYTES = 100_000;
export const SIZES = [
  ["100 B", VALUE_BYTES],
  ["100 kB", LARGE_BYTES],
] as const;

/** Matches each value of `valueFor` in the output of a command. */
export const VALUE_PATTERN = /of-[\w:.]+-v+/g;

/** A value names its key, so that the value of another key is a wrong answer. */
export function valueFor(name: string, bytes = VALUE_BYTES): string {
  return `of-${name}-`.padEnd(bytes, "v");
}

export function listOf<Item>(length: number, item: (index: number) => Item): Item[] {
  return Array.from({ length }, (_, index) => item(index));
}

export function keysOf(prefix: string, count: number): string[] {
  return listOf(count, (index) => prefix + index);
}

export function pairsOf(keys: readonly string[]): Pair[] {
  return keys.map((key) => [key, valueFor(key)]);
}

export function countText(count: number): string {
  return count.toLocaleString("en-US");
}

/** Four fifths of the keys belong to users, as in `user:7:3`. The others begin with `order:`. */
export class DataSet {
  readonly keys: readonly string[];
  readonly orders: readonly string[];
  readonly #users: number;
  #nextUser = 0;

  /** @param size A multiple of 50 */
  constructor(size: number) {
    this.orders = keysOf("order:", size / 5);
    this.#users = (size - this.orders.length) / FEW;
    this.keys = [...listOf(this.#users, (user) => keysOf(`user:${user}:`, FEW)).flat(), ...this.orders];
  }

  /** The prefix of another user each time, so that no cache has the answer. */
  nextPrefix(): string {
    return `user:${this.#nextUser++ % this.#users}:`;
  }
}

/** Cheaper than `assert.equal` with a message, which matters beside Redis. */
export function checkAnswer(answer: unknown, expected: string | number): void {
  if (answer !== expected) assert.fail(`expected ${beginningOf(expected)}, got ${beginningOf(answer)}`);
}

export function checkList(answer: unknown, expected: readonly string[]): void {
  assert.ok(Array.isArray(answer), "expected a list");
  checkAnswer(answer.length, expected.length);
  for (const [index, item] of expected.entries()) checkAnswer(answer[index], item);
}

/** For a list without an order. */
export function checkSet(answer: readonly string[], expected: readonly string[]): void {
  checkList(answer.toSorted(), expected.toSorted());
}

function beginningOf(answer: unknown): string {
  return String(answer).slice(0, 60);
}
