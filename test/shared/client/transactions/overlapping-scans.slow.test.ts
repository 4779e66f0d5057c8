// One function reads ranges that overlap, nest and repeat, under prefixes that contain each other.
// Transactions, their claims (T17) and live queries (W16) each keep their own record of those.
import fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { Turns } from "../../../../coordinator/core/transactions/turns.ts";
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import { Session } from "../../../../shared/client/connection/session.ts";
import { CLIENT_INTERNALS } from "../../../../shared/client/requests/client-internals.ts";
import type { RequestOf } from "../../../../shared/protocol/operations.ts";
import { Timers } from "../../../../shared/timers.ts";
import { LONG } from "../../../support/long.ts";
import { toArray } from "../../../support/to-array.ts";
import { runsBeside, useStore } from "./stores.ts";

const KEYS = ["p~a", "p~aa", "p~ab", "p~ac", "p~b", "p~c", "p~d"];
const anyScan = fc
  .record({
    prefix: fc.constantFrom("p~", "p~", "p~", "p~a"),
    bounds: fc.subarray(["", "a", "ab", "b", "c", "d", undefined], { minLength: 2, maxLength: 2 }),
    reverse: fc.boolean(),
    limit: fc.constantFrom(1, 2, KEYS.length, KEYS.length),
    pageKeys: fc.constantFrom(1, 2, 10),
  })
  .map(({ bounds: [from = "", to], ...rest }) => ({ from, to, ...rest }));
const anyScans = fc.array(anyScan, { minLength: 2, maxLength: 4 });

type Scan = typeof anyScan extends fc.Arbitrary<infer Value> ? Value : never;

function isInRange({ prefix, from, to = "z" }: Scan, key: string): boolean {
  return prefix + from <= key && key < prefix + to;
}

function expected(stored: ReadonlySet<string>, scans: readonly Scan[]): string[][] {
  return scans.map((scan) => {
    const keys = KEYS.filter((key) => stored.has(key) && isInRange(scan, key));
    return (scan.reverse ? keys.reverse() : keys).slice(0, scan.limit);
  });
}

function scanAll(tx: Transaction, scans: readonly Scan[]): Promise<string[][]> {
  return Promise.all(scans.map((scan) => toArray(tx.scan(scan))));
}

/** Puts or deletes the key, in the store and in its model. */
async function toggle(kv: KvClient, stored: Set<string>, key: string): Promise<void> {
  if (stored.delete(key)) return void (await kv.delete(key));
  stored.add(key);
  await kv.put(key, "");
}

/** The keys whose writers a leader with this claim refuses. */
function protectedBy(claim: RequestOf<"waitturn">, keys: readonly string[]): string[] {
  const turns = new Turns(new Timers(0), { answer: () => {} });
  turns.wait(1, undefined, claim);
  return keys.filter((key) => {
    try {
      turns.admit({ id: 0, op: "atomic", givesWay: true, changes: [{ op: "delete", key }] });
      return false;
    } catch {
      return true;
    }
  });
}

describe.each([
  ["open", LONG ? 1_000 : 60],
  ["an application's token", LONG ? 100 : 10],
] as const)("on %s", (kind, numRuns) => {
  const fresh = useStore(kind);

  async function filled(keys: readonly string[]): Promise<{ kv: KvClient; stored: Set<string> }> {
    const kv = fresh();
    await kv.putMany(keys.map((key) => [key, ""]));
    return { kv, stored: new Set(keys) };
  }

  test("a write is a conflict exactly if it changes the result of any scan", async () => {
    const property = fc.asyncProperty(fc.subarray(KEYS), anyScans, async (keys, scans) => {
      const { kv, stored } = await filled(keys);
      for (const key of KEYS) {
        const before = JSON.stringify(expected(stored, scans));
        const runs = await runsBeside(
          kv,
          (tx) => scanAll(tx, scans),
          () => toggle(kv, stored, key),
        );
        expect(runs).toBe(JSON.stringify(expected(stored, scans)) === before ? 1 : 2);
      }
    });
    await fc.assert(property, { numRuns: numRuns / 2 });
  });

  test("a claim spans all scans, and names its keys with the prefixes of client and token", async () => {
    const property = fc.asyncProperty(anyScans, async (scans) => {
      const kv = fresh();
      using calls = vi.spyOn(Session.prototype, "call");
      const read = (tx: Transaction) => Promise.all([tx.get("key"), scanAll(tx, scans)]);
      await runsBeside(kv, read, () => kv.put("key", ""));
      const claim = calls.mock.calls.find(([request]) => "reads" in request)?.[0] as RequestOf<"waitturn">;
      const whole = (key: string): string => CLIENT_INTERNALS.get(kv)!.prefix + key;
      const spanned = KEYS.filter(
        (key) =>
          scans.some(({ prefix, from }) => prefix + from <= key) &&
          scans.some(({ prefix, to = "z" }) => key < prefix + to),
      );
      const keys = ["key", "other", ...KEYS];
      expect(protectedBy(claim, [...keys, ...keys.map(whole)])).toEqual(["key", ...spanned].map(whole));
      expect(claim.writes?.map((name) => claim.prefix + name)).toEqual([whole("result")]);
    });
    await fc.assert(property, { numRuns });
  });

  test("a live query shows each write to any of its ranges", async () => {
    const writes = fc.shuffledSubarray(KEYS, { minLength: KEYS.length });
    const property = fc.asyncProperty(fc.subarray(KEYS), anyScans, writes, async (keys, scans, toggled) => {
      const { kv, stored } = await filled(keys);
      const results = kv.watchQuery((tx) => scanAll(tx, scans));
      let shown = (await results.next()).value;
      expect(shown).toEqual(expected(stored, scans));
      for (const key of toggled) {
        await toggle(kv, stored, key);
        if (JSON.stringify(shown) === JSON.stringify(expected(stored, scans))) continue;
        shown = (await results.next()).value;
        expect(shown).toEqual(expected(stored, scans));
      }
      await results.return();
    });
    // The runs of a live query are paced.
    await fc.assert(property, { numRuns: numRuns / 5, timeout: 60_000, endOnFailure: true });
  });
});
