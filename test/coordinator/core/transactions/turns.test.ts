// The leader's queues for transactions (T17), against a list of claims in the order of their
// arrival.
import assert from "node:assert/strict";
import fc from "fast-check";
import { expect, test } from "vitest";
import { Turns } from "../../../../coordinator/core/transactions/turns.ts";
import { APP_CLAIMS_BYTES_MAX, CLAIMS_BYTES_MAX, TURN_MS, TURN_POLL_MS } from "../../../../shared/limits.ts";
import { Timers } from "../../../../shared/timers.ts";

interface Claim {
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  /** The bounds of its range in `rows~`. */
  readonly starts?: readonly string[];
  readonly ends?: readonly string[];
  readonly prefix?: string;
}

const KEYS = ["a", "b", "rows~1", "rows~2", "rows~3"];
const PREFIXES = ["", "shop/"];

/** The claim with the number n is on connection n. */
function bench() {
  const timers = new Timers(0);
  const firsts = new Set<number>();
  const answer = (client: number, _id: number, body: object): void =>
    void ((body as { isFirst: boolean }).isFirst && firsts.add(client));
  const turns = new Turns(timers, { answer });
  const claim = (client: number, keys: Partial<Claim>, app?: string): void =>
    turns.wait(client, app, { id: 0, op: "waitturn", turn: 1, ...keys });
  const isRefused = (key: string): boolean => {
    try {
      turns.admit({ id: 0, op: "atomic", givesWay: true, changes: [{ op: "delete", key }] });
      return false;
    } catch {
      return true;
    }
  };
  const lapseAll = (): void => {
    for (const end = timers.now + TURN_POLL_MS + TURN_MS; timers.now <= end;) timers.advance(timers.now + 100);
  };
  return { turns, firsts, claim, isRefused, lapseAll };
}

function defeats({ writes, prefix }: Pick<Claim, "writes" | "prefix">, reader: Claim): boolean {
  const { reads, starts: [start = "rows~"] = [], ends: [end = "rows~9"] = [] } = reader;
  const isRead = (key: string): boolean =>
    reads.includes(key) || (reads.includes("rows~") && start <= key && key < end);
  return prefix === reader.prefix && writes.some(isRead);
}

test("a claim has its turn exactly when no older one conflicts with it", () => {
  const bound = fc.subarray(["rows~", "rows~1", "rows~2", "rows~3"], { maxLength: 1 });
  const keys = fc.record({
    reads: fc.subarray([...KEYS, "rows~"]),
    writes: fc.subarray(KEYS),
    starts: bound,
    ends: bound,
    prefix: fc.constantFrom(...PREFIXES),
  });
  const step = fc.oneof(keys, fc.record({ leaves: fc.nat(), isLost: fc.boolean() }));
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: "max" }), (steps) => {
      const { turns, firsts, claim, isRefused, lapseAll } = bench();
      const claims = new Map<number, Claim>();
      for (const [number, next] of steps.entries()) {
        if ("reads" in next) {
          claims.set(number, next);
          claim(number, next);
        } else {
          const ended = [...claims.keys()][next.leaves % claims.size] ?? number;
          claims.delete(ended);
          if (next.isLost) turns.disconnected(ended);
          else claim(ended, {});
        }
        const all = [...claims.values()];
        for (const [at, [client, own]] of [...claims].entries()) {
          const waits = all.slice(0, at).some((older) => defeats(older, own) || defeats(own, older));
          assert.equal(firsts.has(client), !waits);
        }
        for (const prefix of PREFIXES)
          for (const key of KEYS)
            assert.equal(
              isRefused(prefix + key),
              all.some((one) => defeats({ writes: [key], prefix }, one)),
            );
      }
      lapseAll();
      assert.deepEqual(KEYS.filter(isRefused), []);
    }),
  );
});

test.for([
  ["the operators", undefined, CLAIMS_BYTES_MAX],
  ["an application", "shop", APP_CLAIMS_BYTES_MAX],
] as const)("the claims of %s have a limit, and free it when they lapse", ([, app, bytesMax]) => {
  const { claim, lapseAll } = bench();
  const reads = Array.from({ length: 1_000 }, (_, number) => `${number}`.padStart(1_000));
  const countTaken = (): number => {
    for (let client = 0; ; client++)
      try {
        claim(client, { reads }, app);
      } catch (error) {
        expect(error).toMatchObject({ code: "OVERLOADED" });
        return client;
      }
  };
  const taken = countTaken();
  expect(taken * 1_000_000).toBeGreaterThan(bytesMax / 2);
  expect(taken * 1_000_000).toBeLessThan(bytesMax);
  lapseAll();
  expect(countTaken()).toBe(taken);
});
