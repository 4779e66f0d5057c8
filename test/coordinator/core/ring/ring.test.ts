import { describe, expect, test } from "vitest";
import { buildRing, firstTokenAt, RING_TOKENS_MAX, TOKENS_PER_WEIGHT } from "../../../../coordinator/core/ring/ring.ts";
import { membersNamed } from "./placement-facts.ts";

const SEED = 4711;

describe("buildRing", () => {
  test("gives a node 64 tokens for each unit of weight, and sorts them", () => {
    const ring = buildRing(
      membersNamed(3, (index) => [1, 2, 0.5][index]!),
      SEED,
    );
    const tokensOf = (owner: number): number => ring.owners.filter((other) => other === owner).length;
    expect([0, 1, 2].map(tokensOf)).toEqual([64, 128, 32]);
    expect(ring.tokens.join()).toBe(ring.tokens.toSorted().join());
  });

  test("does not depend on the order of the nodes", () => {
    const nodes = membersNamed(7);
    expect(buildRing(nodes.toReversed(), SEED)).toEqual(buildRing(nodes, SEED));
  });

  test("a new node leaves the tokens of the others where they were", () => {
    const before = buildRing(membersNamed(4), SEED);
    const after = buildRing(membersNamed(5), SEED);
    const kept = [...after.tokens].filter((_, index) => after.owners[index] !== 4);
    expect(kept).toEqual([...before.tokens]);
  });

  test("another seed gives another ring", () => {
    expect(buildRing(membersNamed(2), 1).tokens).not.toEqual(buildRing(membersNamed(2), 2).tokens);
  });

  test("stays within RING_TOKENS_MAX, in proportion, at the highest weights", () => {
    const ring = buildRing(
      membersNamed(600, (index) => (index === 0 ? 50 : 100)),
      SEED,
    );
    expect(ring.tokens.length).toBeLessThanOrEqual(RING_TOKENS_MAX + 600);
    const tokensOf = (owner: number): number => ring.owners.filter((other) => other === owner).length;
    expect(tokensOf(0) / tokensOf(1)).toBeCloseTo(0.5, 1);
  });

  test("refuses a weight of 0 or beyond the limit", () => {
    for (const weight of [0, -1, Number.NaN, 101]) {
      expect(() =>
        buildRing(
          membersNamed(1, () => weight),
          SEED,
        ),
      ).toThrow("weight");
    }
  });
});

describe("firstTokenAt", () => {
  test("finds a token exactly at the point, and wraps after the last one", () => {
    const ring = buildRing(membersNamed(3), SEED);
    const last = ring.tokens.length - 1;
    expect(firstTokenAt(ring, ring.tokens[5]!)).toBe(5);
    expect(firstTokenAt(ring, ring.tokens[5]! + 1)).toBe(6);
    expect(firstTokenAt(ring, ring.tokens[last]! + 1)).toBe(0);
  });

  test("with 64 tokens a node, every node owns more than half of its even share of the circle", () => {
    const ring = buildRing(membersNamed(5), SEED);
    const points = new Map<number, number>();
    for (let point = 0; point < 4096; point++) {
      const owner = ring.owners[firstTokenAt(ring, point * 2 ** 20)]!;
      points.set(owner, (points.get(owner) ?? 0) + 1);
    }
    expect(TOKENS_PER_WEIGHT).toBe(64);
    expect(points.size).toBe(5);
    for (const count of points.values()) expect(count).toBeGreaterThan(4096 / 5 / 2);
  });
});
