// The arguments of random commands: keys, values, numbers and times, with the odd ones among them.
//
// Large arguments stay symbolic until they are sent, so that a counterexample fits on a screen.
import fc from "fast-check";
import { KEPT_CHARS_MIN } from "../../../../coordinator/redis/keyspace/kept-collections.ts";
import {
  ATOMIC_BYTES_MAX,
  JOURNAL_BYTES_MAX,
  KEY_BYTES_MAX,
  VALUE_BYTES_MAX_DEFAULT,
} from "../../../../shared/limits.ts";

/** All strings are binary strings. */
export type Word =
  | string
  | { readonly key: Word }
  | { readonly fill: string; readonly bytes: number }
  /** The words of `each`, with `#` replaced by 0, 1, 2, … */
  | { readonly times: number; readonly each: readonly Word[] }
  /** A TTL of about this many days, in units of `unitMs`. */
  | { readonly days: number; readonly unitMs: number };

export type Words = fc.Arbitrary<readonly Word[]>;

/** Two TTLs of a program differ by much more, so that no reply depends on how fast it runs. */
export const CLOCK_TOLERANCE_MS = 2_000_000;
/** Times that are given as a date begin here, and TTLs end earlier. */
export const FIRST_DATE_MS = Date.UTC(2200, 0);
export const DATABASES = [0, 1, 15];

/** Turns symbolic words into strings, and remembers the keys among them. One for each program. */
export class Speller {
  readonly keys = new Set<string>();
  readonly #hasOneKey: boolean;
  #ttls = 0;

  /** @param hasOneKey Whether all common keys are the same key. */
  constructor(hasOneKey: boolean) {
    this.#hasOneKey = hasOneKey;
  }

  keysOf(command: readonly Word[]): string[] {
    const speller = new Speller(this.#hasOneKey);
    for (const word of command) speller.spell(word);
    return [...speller.keys];
  }

  spell(word: Word): string[] {
    if (typeof word === "string") return [word];
    if ("fill" in word) return [word.fill.repeat(Math.floor(word.bytes / word.fill.length)).padEnd(word.bytes, "x")];
    if ("days" in word) return [String((word.days * 86_400_000 + ++this.#ttls * 3 * CLOCK_TOLERANCE_MS) / word.unitMs)];
    if ("times" in word)
      return Array.from({ length: word.times }, (_, at) => word.each.map((each) => numbered(each, at)))
        .flat()
        .flatMap((each) => this.spell(each));
    const keys = this.#hasOneKey && (word.key === "b" || word.key === "c") ? ["a"] : this.spell(word.key);
    for (const name of keys) this.keys.add(name);
    return keys;
  }
}

function numbered(word: Word, at: number): Word {
  if (typeof word === "string") return word.replace("#", String(at));
  return "key" in word ? { key: numbered(word.key, at) } : word;
}

export function weighted<Value>(...choices: readonly (readonly [number, fc.Arbitrary<Value>])[]): fc.Arbitrary<Value> {
  return fc.oneof(...choices.map(([weight, arbitrary]) => ({ weight, arbitrary })));
}

export const one = (...words: readonly Word[]): Words => fc.constantFrom(...words.map((word) => [word]));
export const all = (...parts: readonly (Words | string)[]): Words =>
  fc.tuple(...parts.map((part) => (typeof part === "string" ? one(part) : part))).map((lists) => lists.flat());
export const some = (part: Words, minLength = 1, maxLength = 3): Words =>
  fc.array(part, { minLength, maxLength }).map((lists) => lists.flat());
export const maybe = (part: Words): Words => some(part, 0, 1);
/** Also repeated, and in any order. */
export const options = (...choices: readonly (Words | string)[]): Words =>
  some(fc.oneof(...choices.map((choice) => all(choice))), 0, 3);

const utf8 = (text: string): string => Buffer.from(text).toString("latin1");
const near = (...thresholds: readonly number[]): fc.Arbitrary<number> =>
  fc.tuple(fc.constantFrom(...thresholds), fc.constantFrom(0, -1, 1, -2, -12, -40)).map(([at, by]) => at + by);

export const COMMON_KEYS: readonly Word[] = ["a", "b", "c"].map((key) => ({ key }));
const ODD_KEYS = ["a~b", "a\nb", "a b\r\n", "\0", '"\\', utf8("鍵😀"), "__proto__", "~lua:a", "~db16:a", "*"];
export const LONG_KEY: Word = { fill: "k", bytes: KEY_BYTES_MAX - "~db15:".length };
const INVALID_KEYS: readonly Word[] = ["", "\xff", { fill: "k", bytes: KEY_BYTES_MAX + 1 }];

export const key = weighted(
  [150, one(...COMMON_KEYS)],
  [6, one(...[...ODD_KEYS, LONG_KEY].map((name) => ({ key: name })))],
  [1, one(...INVALID_KEYS.map((name) => ({ key: name })))],
);

/** Near the keys that a script can change, those of a batch, and the limits of a transaction. */
const keyCount = weighted([8, near(128)], [2, near(256)], [1, near(512)], [1, near(1_000)]);
export const keys = weighted([60, some(key)], [1, keyCount.map((times) => [{ times, each: [{ key: "k#" }] }])]);

const INTEGERS = ["2147483648", "4294967296", "9007199254740993", "9223372036854775807", "-9223372036854775808"];
const NOT_INTEGERS = ["x", "", "1.5", "+1", "01", "-0", " 1", "1 ", "1e2", "9223372036854775808"];
export const integer = weighted(
  [16, one("0", "1", "-1", "2", "-2", "3", "5", "-5", "100", "-100")],
  [2, one(...INTEGERS, "9223372036854775806", "-9223372036854775807")],
  [1, one(...NOT_INTEGERS)],
);

const FLOATS = ["0.1", "-0", "1e17", "1e21", "1e-7", "1E3", ".5", "5.", "+2", "1.7976931348623157e308", "5e-324"];
const ODD_FLOATS = ["inf", "-inf", "+Infinity", "nan", "1e999", "-1e999", "1e-999", "1e", ".", "(1"];
export const float = weighted(
  [16, one("0", "1", "2", "3", "-1", "1.5", "-2.25")],
  [3, one(...FLOATS, ...INTEGERS, "1798262400123.456")],
  [2, one(...ODD_FLOATS, ...NOT_INTEGERS)],
);

/** Text that grows when it is encoded, bytes that are no text, and text that resembles ours. */
const ODD_VALUES = [
  "",
  "\0",
  "\xff\xfe",
  "a\r\nb",
  '"\\',
  utf8("é日😀"),
  "\xed\xb3\xbf",
  "\xef\xbb\xbfa",
  "\xc3",
  "\xa9",
];
const LOOKALIKES = ['\u0001list ["a"]', '\u0001hash {"a":"1"}', "\u0001", "__proto__", "constructor", "inf"];
const FILLS = ["x", '"', "\u0002", "\xff", utf8("日"), utf8("😀"), '{"id":"1"},'];
/** Where a request, a transaction or a value changes its encoding or its path, or is refused. */
const size = weighted(
  [12, near(4_096, 8_192, 16_384)],
  [3, near(65_536, Math.floor(JOURNAL_BYTES_MAX / 6), JOURNAL_BYTES_MAX / 2)],
  [2, near(JOURNAL_BYTES_MAX, Math.floor(VALUE_BYTES_MAX_DEFAULT / 6))],
  [3, near(VALUE_BYTES_MAX_DEFAULT / 2, ATOMIC_BYTES_MAX / 3, VALUE_BYTES_MAX_DEFAULT)],
);
const large: Words = fc
  .record({ fill: fc.constantFrom(...FILLS), bytes: size }, { noNullPrototype: true })
  .map((word) => [word]);

export const member = weighted([50, one("m", "n", "o", "1", "10")], [9, one(...ODD_VALUES, ...LOOKALIKES)], [1, large]);
export const value = weighted([6, member], [3, integer], [1, float]);
export const offset = weighted(
  [20, one("0", "1", "5", "-1", "x", "536870912")],
  [1, size.map((bytes) => [String(bytes)])],
);

/** A few of `part`, or many of `each`. */
export function several(part: Words, ...each: readonly Word[]): Words {
  return weighted([50, some(part)], [1, keyCount.map((times) => [{ times, each }])]);
}

/**
 * For half of the collections, members that make the port keep them. From 16 KiB on, it does not
 * fetch them again either.
 * @param wordsFor The words that add a member.
 */
export function padding(wordsFor: (name: Word) => readonly Word[]): Words {
  const long = fc.oneof(near(KEPT_CHARS_MIN - 40, 16_384 - 140), fc.constant(20_000));
  return weighted(
    [4, all()],
    [3, long.map((bytes) => wordsFor({ fill: "p", bytes }))],
    [1, fc.constantFrom("#", "padding-#").map((name) => [{ times: 400, each: wordsFor(name) }])],
  );
}

const INVALID_TIMES = ["0", "-1", "x", "1.5", "9223372036854775807", "-9223372036854775808", "9007199254740991"];

/** The cluster takes a TTL of up to ten years. */
export function ttl(unitMs: number): Words {
  return weighted(
    [6, one(...[1, 30, 3_659, 3_660, 20_000].map((days) => ({ days, unitMs })))],
    [1, one(...INVALID_TIMES)],
  );
}

export function date(unitMs: number): Words {
  const times = [0, 1, 499, 500, 1_000].map((ms) => String(Math.floor((FIRST_DATE_MS + ms) / unitMs)));
  return weighted([6, one(...times)], [1, one("1", ...INVALID_TIMES)]);
}

export const pattern = weighted(
  [1, one("*", "a*", "m", "?", "[a-m]", "[^a]*", "*1*")],
  [1, some(one("*", "?", "[", "]", "^", "-", "\\", "a", "b", "m"), 0, 5).map((parts) => [parts.map(String).join("")])],
);
