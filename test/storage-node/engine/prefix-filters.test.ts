// The filters by themselves, over the memory engine. test/contract/engine.ts has random histories.
import fc from "fast-check";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { type Incarnation, ZERO } from "../../../shared/model/record.ts";
import { PASSED_MAX, type WalRecord } from "../../../storage-node/engine/engine.ts";
import { SLOT, value, write } from "../../contract/engine-fixtures.ts";
import { MemoryDisk, MemoryEngine } from "../../support/engine/memory-engine.ts";

const OTHER_SLOT = SLOT + 1;
const MIB = 1024 * 1024;

let disk: MemoryDisk;
let engine: MemoryEngine;

function startEmpty(): void {
  disk = new MemoryDisk("i-1" as Incarnation);
  engine = new MemoryEngine(disk, { durable: () => undefined, failed: () => undefined });
}

beforeEach(startEmpty);

function apply(records: readonly WalRecord[]): void {
  engine.append(records);
  engine.sync();
}

/** Tombstones by default, because each of them costs exactly 1. */
function put(keys: readonly string[], text: string | null = null, slot = SLOT): void {
  apply(keys.map((key) => write(key, value(1, text), slot)));
}

function numbered(name: string, count: number): string[] {
  return Array.from({ length: count }, (_, number) => `${name}${number}:`);
}

function mayHold(prefix: string, slot = SLOT): boolean {
  return engine.mayHoldPrefix(slot, prefix);
}

/** @returns how many searches a prefix needs until it is ruled out */
function searchesFor(prefix = "absent:", slot = SLOT): number {
  for (let searches = 0; searches < 5_000; searches++) if (!mayHold(prefix, slot)) return searches;
  return Infinity;
}

function shareOfVainSearches(): number {
  return numbered("absent", 10_000).filter((prefix) => mayHold(prefix)).length / 10_000;
}

describe("a filter", () => {
  test("has every beginning of every key, whether that was written before it was built or after", () => {
    const key = fc.array(fc.constantFrom(...Array.from("ab:/~ é語😀\ud800\0")), { minLength: 1, maxLength: 40 });
    const keys = fc.array(
      key.map((characters) => characters.join("")),
      { minLength: 1 },
    );
    const hidesNothing = fc.property(keys, keys, (before, after) => {
      startEmpty();
      put(before, "value");
      expect(searchesFor()).toBeLessThan(Infinity);
      put(after);
      const prefixes = [...after, ...before].flatMap((text) => text.split("").map((_, end) => text.slice(0, end + 1)));
      expect(prefixes.filter((prefix) => !mayHold(prefix))).toEqual([]);
    });
    fc.assert(hidesNothing);
  });

  test("knows a prefix up to its last separator, which is any ASCII character but a letter or digit", () => {
    put(["user:7:name"]);
    searchesFor();
    const ruledOut = ["user:8:", "user:8:name", "user:7:a/", ...Array.from("\0 /:@[_`{\u007f", (end) => `x${end}`)];
    const searched = ["", "other", "user:8", "user:7:other", ...Array.from("09AZaz\u0080é語😀", (end) => `x${end}`)];
    expect(ruledOut.filter((prefix) => mayHold(prefix))).toEqual([]);
    expect(searched.filter((prefix) => !mayHold(prefix))).toEqual([]);
  });

  test("knows the first 16 stems of a key, and none of a sort key", () => {
    put([`${"a:".repeat(16)}b:`, "room:7~a:"]);
    searchesFor();
    expect(mayHold(`${"a:".repeat(15)}other:`)).toBe(false);
    expect(mayHold(`${"a:".repeat(16)}other:`)).toBe(true);
    expect(mayHold("room:7~other:")).toBe(true);
    expect(mayHold("hall:7~a:")).toBe(false);
  });

  test("belongs to one slot", () => {
    put(["here:"]);
    put(["there:"], null, OTHER_SLOT);
    expect([searchesFor("there:"), searchesFor("here:", OTHER_SLOT)]).toEqual([1, 1]);
    expect([mayHold("here:"), mayHold("there:", OTHER_SLOT)]).toEqual([true, true]);
  });

  test.each([1, 8, 64, 512])("of %i stems lets less than one absent prefix in 200 through", (stems) => {
    put(numbered("user", stems));
    searchesFor();
    expect(shareOfVainSearches()).toBeLessThan(0.005);
  });

  test("takes at most 8 MiB for all slots, however many stems they have", () => {
    put(numbered("user", 4_000));
    const before = process.memoryUsage().arrayBuffers;
    searchesFor();
    expect(shareOfVainSearches()).toBeLessThan(0.25);
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(9 * MIB);
  });
});

describe("building a filter", () => {
  test("needs no read for an empty slot, or a prefix without a separator", () => {
    const scan = vi.spyOn(engine, "scan");
    expect(mayHold("user:")).toBe(false);
    put(["user:7"]);
    expect(searchesFor("other")).toBe(Infinity);
    expect(scan).not.toHaveBeenCalled();
  });

  test("takes one search for four registers, or for 1 KiB", () => {
    put(numbered("user", 400));
    put(["a:"], "x".repeat(99 * 256 - 2), OTHER_SLOT);
    expect([searchesFor(), searchesFor("absent:", OTHER_SLOT)]).toEqual([100, 25]);
  });

  test("is left out for a slot of over 4,096 registers, whose searches earn nothing", () => {
    put(numbered("user", 4_097));
    expect(searchesFor()).toBe(Infinity);
    put(["a:"], "x".repeat(4_095 * 256 - 2), OTHER_SLOT);
    expect(searchesFor("absent:", OTHER_SLOT)).toBe(1_024);
  });

  test("saves credit for one large slot at most", () => {
    put(["a:"]);
    for (let round = 0; round < 4_000; round++) {
      apply([{ type: "remove", slot: SLOT, keys: ["gone"] }]);
      mayHold("a:");
    }
    for (const slot of [1, 2]) put(["a:"], "x".repeat(4_095 * 256 - 2), slot);
    expect([searchesFor("absent:", 1), searchesFor("absent:", 2)]).toEqual([1, 1_024]);
  });

  test("gives up after many removed registers, and pays for them", () => {
    put(["a:"]);
    const scan = vi.spyOn(engine, "scan");
    const page = { entries: [], passed: PASSED_MAX / 2, next: "a" };
    scan.mockReturnValueOnce(page).mockReturnValueOnce(page);
    expect(mayHold("a:")).toBe(true);
    expect(scan).toHaveBeenCalledTimes(2);
    expect(searchesFor()).toBe(PASSED_MAX / 4);
  });

  test("throws an error that is no damage", () => {
    put(["a:"]);
    vi.spyOn(engine, "scan").mockImplementation(() => expect.unreachable("the disk has failed"));
    expect(() => mayHold("a:")).toThrow("the disk has failed");
  });
});

describe("a rebuild", () => {
  test("follows as many new stems as the filter has words, and no overwrites", () => {
    put(["a:"]);
    searchesFor();
    const scan = vi.spyOn(engine, "scan");
    put([...numbered("a:", 7), ...numbered("a:", 7), "a:other"]);
    for (let search = 0; search < 10; search++) mayHold("a:");
    expect(scan).not.toHaveBeenCalled();
    put(["b:"]);
    for (let search = 0; search < 10; search++) mayHold("a:");
    expect(scan).toHaveBeenCalledOnce();
  });

  test("widens a filter that writes have saturated", () => {
    put(["a:"]);
    searchesFor();
    put(numbered("user", 500));
    expect(searchesFor()).toBeGreaterThan(100);
    expect(shareOfVainSearches()).toBeLessThan(0.01);
  });

  test.each<WalRecord>([
    { type: "remove", slot: SLOT, keys: ["dead:1"] },
    { type: "purge", slot: SLOT, upTo: [1, 1] },
    { type: "role", slots: [SLOT], role: "incoming", stamp: [1, 1], wipe: true },
  ])("drops the stems of dead keys after a $type, and the old filter serves until then", (record) => {
    put(["dead:1"]);
    searchesFor();
    apply([record]);
    put(["live:1"], "value");
    expect([searchesFor(), searchesFor("dead:"), searchesFor("live:")]).toEqual([0, 1, Infinity]);
  });
});

describe("a damaged slot", () => {
  const damage = (): void => disk.damage.add(SLOT, [], { newest: ZERO, isPage: true });

  test("is searched, and gets a new filter once it is sound", () => {
    put(["a:"]);
    searchesFor();
    damage();
    disk.damage.findAll();
    expect(searchesFor()).toBe(Infinity);
    disk.damage.clear();
    expect(searchesFor()).toBe(1);
  });

  test("gets no filter, and leaves the error to the search", () => {
    put(["a:"]);
    damage();
    expect(mayHold("a:")).toBe(true);
    disk.damage.clear();
    expect(searchesFor("a:")).toBe(Infinity);
  });
});
