// The collections that a port keeps decoded. kept-commands.test.ts runs commands on them.
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  KEPT_BYTES_MAX,
  KEPT_CHARS_MIN,
  KeptCollections,
} from "../../../../coordinator/redis/keyspace/kept-collections.ts";
import { byScore } from "../../../../coordinator/redis/keyspace/member-order.ts";
import { decodeValue, encodeValue, type Types, type Value } from "../../../../coordinator/redis/keyspace/values.ts";
import { MemoryBudget, Reservation } from "../../../../shared/net/memory-budget.ts";

const LONG_MEMBER = "m".repeat(KEPT_CHARS_MIN);
const EMPTY_CHARS = encodeValue([""]).length;

/** The text of a list with one member. */
const listOf = (chars: number, fill = "x"): string => encodeValue([fill.repeat(chars - EMPTY_CHARS)]) as string;
const TEXT = listOf(10_000);
/** What `TEXT` and its list count against the budget. */
const TEXT_HEAP_BYTES = 2 * 10_000 + 3 * (10_000 - EMPTY_CHARS);

const budgetOf = (bytes: number): MemoryBudget => new MemoryBudget(() => {}, bytes);
const newKept = (): KeptCollections => new KeptCollections(budgetOf(Infinity));
const keptOf = (kept: KeptCollections, keys: string): string =>
  keys
    .split("")
    .filter((key) => kept.known(key) !== undefined)
    .join("");

describe("a read", () => {
  test("of the same text gets the same collection, and the next one still knows its write", () => {
    const kept = newKept();
    const first = kept.shared("a", TEXT);
    const known = kept.known("a");
    expect(first).toMatchObject({ value: decodeValue(TEXT), bytes: 10_000 - EMPTY_CHARS });
    expect(kept.shared("a", listOf(10_000)).value).toBe(first.value);
    expect(known?.text).toBe(TEXT);
    expect(kept.known("a")).toBe(known);
  });

  test("of another text replaces the collection", () => {
    const kept = newKept();
    const other = listOf(10_000, "y");
    kept.shared("a", TEXT);
    expect(kept.shared("a", other).value).toEqual(decodeValue(other));
    expect(kept.known("a")?.text).toBe(other);
  });

  test.each([
    ["a short collection", listOf(KEPT_CHARS_MIN - 1), KEPT_CHARS_MIN - 1 - EMPTY_CHARS],
    ["a long string", "x".repeat(10_000), 10_000],
    ["bytes that resemble the collection", Buffer.from(TEXT), 10_000],
  ])("of %s leaves nothing", (_name, stored, bytes) => {
    const kept = newKept();
    kept.shared("a", listOf(KEPT_CHARS_MIN));
    expect(keptOf(kept, "a")).toBe("a");
    expect(kept.shared("a", stored)).toEqual({ value: decodeValue(stored), bytes });
    expect(keptOf(kept, "a")).toBe("");
  });
});

test.each<readonly [string, Value]>([
  ["hash", new Map([[LONG_MEMBER, "1"]])],
  ["set", new Set([LONG_MEMBER])],
  ["zset", new Map([[LONG_MEMBER, 1]])],
  ["list", [LONG_MEMBER]],
])("the draft of a %s is a copy, whether or not it was kept before", (_type, value) => {
  const kept = newKept();
  const text = encodeValue(value);
  for (let turn = 0; turn < 2; turn++) {
    const draft = kept.draft("a", text);
    expect(draft).toEqual({ value, bytes: kept.shared("a", text).bytes });
    expect(draft.value).not.toBe(kept.shared("a", text).value);
  }
});

test("a kept sorted set is sorted once, and a changed draft again", () => {
  const kept = newKept();
  const text = encodeValue(new Map(Object.entries({ [LONG_MEMBER]: 2, c: 1, b: 1 })));
  const shared = kept.shared("a", text).value as Types["zset"];
  const draft = kept.draft("a", text).value as Types["zset"];
  const members = (scores: Types["zset"]): string[] => byScore(scores).map(([member]) => member);
  expect(byScore(shared)).toBe(byScore(shared));
  expect([...draft.keys()]).toEqual(members(draft));
  draft.set("b", 3);
  expect(members(draft)).toEqual(["c", LONG_MEMBER, "b"]);
  expect(members(shared)).toEqual(["b", "c", LONG_MEMBER]);
});

test("a port that has written a collection has the same one, in the same order, as one that decodes it", () => {
  const member = fc.oneof(
    fc.constantFrom("0", "1", "10", "01", "-1", "1a", "4294967294", "4294967295", "__proto__", "\xef\xbb\xbf", '"\\'),
    fc.uint8Array({ maxLength: 4 }).map((bytes) => Buffer.from(bytes).toString("latin1")),
  );
  const score = fc.double({ noNaN: true }).map((number) => number + 0); // no command stores -0
  const value = fc.oneof<fc.Arbitrary<Value>[]>(
    fc.array(fc.tuple(member, member)).map((pairs) => new Map([[LONG_MEMBER, ""], ...pairs])),
    fc.array(fc.tuple(member, score)).map((pairs) => new Map([[LONG_MEMBER, 0], ...pairs])),
    fc.array(member).map((members) => new Set([LONG_MEMBER, ...members])),
    fc.array(member).map((members) => [LONG_MEMBER, ...members]),
  );
  const isSame = (written: Value): void => {
    const [writer, text] = [newKept(), encodeValue(written)];
    const own = writer.keep("a", written, text).value;
    expect(writer.shared("a", text).value).toBe(own);
    expect(own).toEqual(written);
    expect(Array.from<unknown>(own)).toEqual(Array.from<unknown>(newKept().shared("a", text).value));
  };
  fc.assert(fc.property(value, isSame), { numRuns: 300 });
});

describe("memory", () => {
  test("the least recently used collection goes first", () => {
    const kept = new KeptCollections(budgetOf(3 * TEXT_HEAP_BYTES));
    for (const key of "abcaaa") kept.shared(key, TEXT);
    expect(keptOf(kept, "abcd")).toBe("abc");
    kept.shared("d", TEXT);
    expect(keptOf(kept, "abcd")).toBe("acd");
  });

  test("a dropped collection makes room", () => {
    const kept = new KeptCollections(budgetOf(2 * TEXT_HEAP_BYTES));
    for (const key of "ab") kept.shared(key, TEXT);
    for (const key of "bbz") kept.drop(key);
    kept.shared("c", TEXT);
    expect(keptOf(kept, "abc")).toBe("ac");
  });

  test("a collection that does not fit is decoded all the same", () => {
    const kept = new KeptCollections(budgetOf(TEXT_HEAP_BYTES - 1));
    expect(kept.shared("a", TEXT).value).toEqual(decodeValue(TEXT));
    expect(keptOf(kept, "a")).toBe("");
  });

  test("requests get the whole budget, and collections what they leave", () => {
    const memory = budgetOf(3 * TEXT_HEAP_BYTES);
    const [kept, reservation] = [new KeptCollections(memory), new Reservation(memory, "shop")];
    for (const key of "abc") kept.shared(key, TEXT);
    reservation.add(TEXT_HEAP_BYTES);
    expect(keptOf(kept, "abc")).toBe("bc");
    reservation.add(2 * TEXT_HEAP_BYTES);
    kept.shared("a", TEXT);
    expect(keptOf(kept, "abc")).toBe("");
    reservation.release();
    for (const key of "abc") kept.shared(key, TEXT);
    expect(keptOf(kept, "abc")).toBe("abc");
  });

  test("no client is evicted for a collection", () => {
    const memory = budgetOf(2 * TEXT_HEAP_BYTES);
    const kept = new KeptCollections(memory);
    const client = { peer: "test", token: "", heldBytes: TEXT_HEAP_BYTES, isWaiting: false, evict: () => {} };
    for (const key of "ab") kept.shared(key, TEXT);
    memory.update(client, true);
    expect([keptOf(kept, "ab"), memory.evicted]).toEqual(["b", 0]);
  });

  test("they take at most 64 MiB of a larger budget", () => {
    const kept = newKept();
    const keys = Array.from({ length: 2_000 }, (_, index) => String(index));
    for (const key of keys) kept.shared(key, TEXT);
    expect(KEPT_BYTES_MAX).toBe(64 * 2 ** 20);
    expect(keys.filter((key) => kept.known(key))).toEqual(keys.slice(-Math.floor(KEPT_BYTES_MAX / TEXT_HEAP_BYTES)));
  });
});
