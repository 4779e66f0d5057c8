// Checks every placement for correctness, balance and minimal movement. placement-facts.ts counts
// the slots on its own, without the code under test.
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { place } from "../../../../coordinator/core/ring/placement.ts";
import type { SlotTable } from "../../../../coordinator/core/ring/placement.ts";
import { atOnce } from "../../../../coordinator/core/work.ts";
import type { RingNode } from "../../../../coordinator/core/ring/ring.ts";
import { SLOTS } from "../../../../shared/limits.ts";
import {
  brokenSlots,
  canCopyLess,
  heldBy,
  leastMoved,
  membersNamed,
  moved,
  worstDeviation,
} from "./placement-facts.ts";
import { LONG } from "../../../support/long.ts";

const SEED = 7;

interface Cluster {
  members: RingNode[];
  copies: number;
  table: string[][];
}

/**
 * Places, checks what must hold for every table, and returns how much moved and the least possible.
 */
function placeSound(old: SlotTable, members: readonly RingNode[], copies: number, seed = SEED) {
  const table = atOnce(place({ old, members, copies, seed }));
  expect(brokenSlots(table, members, copies)).toEqual([]);
  expect(worstDeviation(table, members, copies)).toBeLessThan(1.000001);
  return { table, moved: moved(old, table), least: leastMoved(old, table, members) };
}

describe("a new cluster", () => {
  test.each([1, 2, 3, 4, 5, 9, 30, 100])(
    "of %i nodes differs by at most one slot a node, with 1 to 5 copies",
    (count) => {
      for (const copies of [1, 2, 3, 5]) {
        const { table } = placeSound([], membersNamed(count), copies);
        const held = [...heldBy(table).values()];
        expect(Math.max(...held) - Math.min(...held)).toBeLessThanOrEqual(1);
      }
    },
  );

  test("may start from empty lists or from no table", () => {
    const empty = Array.from({ length: SLOTS }, () => []);
    const input = { members: membersNamed(4), copies: 3, seed: SEED };
    expect(atOnce(place({ ...input, old: empty }))).toEqual(atOnce(place({ ...input, old: [] })));
  });

  test("without nodes has empty lists", () => {
    expect(atOnce(place({ old: [], members: [], copies: 3, seed: SEED }))).toEqual(
      Array.from({ length: SLOTS }, () => []),
    );
  });

  test("pairs every node with every other one, so that all of them share a dead node's load", () => {
    const { table } = placeSound([], membersNamed(6), 2);
    const partners = heldBy(
      table.filter((list) => list.includes("node-0")).map((list) => list.filter((id) => id !== "node-0")),
    );
    expect(partners.size).toBe(5);
    for (const shared of partners.values()) expect(shared).toBeGreaterThan(1365 / 5 / 2);
  });
});

test("a new node gets an equal part from each of the others", () => {
  const { table } = placeSound([], membersNamed(3), 3);
  const grown = placeSound(table, membersNamed(4), 3).table;
  const given = heldBy(table.map((list, slot) => list.filter((id) => !grown[slot]!.includes(id))));
  expect([...given.values()]).toEqual([1024, 1024, 1024]);
});

test("each node comes first in about its share of the slots, so that all of them are copied from", () => {
  let table: string[][] = [];
  for (const count of [1, 2, 3, 4, 5, 6, 7, 8]) table = placeSound(table, membersNamed(count), 3).table;
  const firsts = heldBy(table.map((list) => list.slice(0, 1)));
  for (const count of firsts.values()) expect(Math.abs(count - SLOTS / 8)).toBeLessThan(SLOTS / 8 / 5);
});

describe("movement with equal weights is the minimum", () => {
  test.each(LONG ? [1, 2, 3, 5] : [1, 3])("when nodes are added and removed one by one, at %i copies", (copies) => {
    let table: string[][] = [];
    for (const count of [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1]) {
      const step = placeSound(table, membersNamed(count), copies);
      expect(step.moved, `to ${count} nodes`).toBe(step.least);
      table = step.table;
    }
  });

  test("when any one node is removed, not just the last", () => {
    for (const count of [4, 5, 8, 11]) {
      const members = membersNamed(count);
      const { table } = placeSound([], members, 3);
      for (const gone of members) {
        const step = placeSound(
          table,
          members.filter((member) => member !== gone),
          3,
        );
        expect(step.moved, `${gone.id} of ${count} gone`).toBe(heldBy(table).get(gone.id));
      }
    }
  });

  test("when the number of copies goes up, and nothing moves when it goes down", () => {
    for (const count of [5, 10, 30]) {
      let { table } = placeSound([], membersNamed(count), 1);
      for (const copies of [2, 3, 4, 5]) {
        const step = placeSound(table, membersNamed(count), copies);
        expect(step.moved).toBe(SLOTS);
        table = step.table;
      }
      for (const copies of [3, 2, 1]) {
        const step = placeSound(table, membersNamed(count), copies);
        expect(step.moved).toBe(0);
        table = step.table;
      }
    }
  });

  test("when a node is replaced: only its slots move", () => {
    const { table } = placeSound([], membersNamed(6), 3);
    const replaced = membersNamed(7).filter((member) => member.id !== "node-2");
    expect(placeSound(table, replaced, 3).moved).toBe(heldBy(table).get("node-2"));
  });
});

describe("the result depends only on the input", () => {
  test("and not on the order of the nodes", () => {
    const members = membersNamed(9, (index) => 1 + (index % 3));
    const old = atOnce(place({ old: [], members: members.slice(2), copies: 3, seed: SEED }));
    const input = { old, copies: 3, seed: SEED };
    expect(atOnce(place({ ...input, members: members.toReversed() }))).toEqual(atOnce(place({ ...input, members })));
  });

  test("the same input gives the same table, and is not modified", () => {
    const old = atOnce(place({ old: [], members: membersNamed(5), copies: 3, seed: SEED }));
    const copy = structuredClone(old);
    const input = { old, members: membersNamed(6), copies: 2, seed: SEED };
    expect(atOnce(place(input))).toEqual(atOnce(place(input)));
    expect(old).toEqual(copy);
  });

  test("placing again changes nothing: after a rebalance there is nothing left to move", () => {
    for (const weight of [() => 1, (index: number) => [1, 5, 0.5][index % 3]!]) {
      const { table } = placeSound([], membersNamed(7, weight), 3);
      expect(atOnce(place({ old: table, members: membersNamed(7, weight), copies: 3, seed: SEED }))).toEqual(table);
    }
  });

  test("another seed gives another table", () => {
    const input = { old: [], members: membersNamed(5), copies: 1 };
    expect(atOnce(place({ ...input, seed: 1 }))).not.toEqual(atOnce(place({ ...input, seed: 2 })));
  });
});

describe("weights", () => {
  test("a node with twice the weight gets twice the slots", () => {
    const { table } = placeSound(
      [],
      membersNamed(4, (index) => (index === 0 ? 2 : 1)),
      2,
    );
    expect(["node-0", "node-1", "node-2", "node-3"].map((id) => heldBy(table).get(id))).toEqual([
      3277, 1639, 1638, 1638,
    ]);
  });

  test("a very heavy node holds every slot once, and no more", () => {
    const { table } = placeSound(
      [],
      membersNamed(4, (index) => (index === 0 ? 100 : 1)),
      2,
    );
    expect(heldBy(table).get("node-0")).toBe(SLOTS);
  });

  test("changing a weight, and changing it back, moves only what the new shares need", () => {
    const equal = placeSound([], membersNamed(6), 3);
    const heavy = placeSound(
      equal.table,
      membersNamed(6, (index) => (index === 0 ? 2 : 1)),
      3,
    );
    expect(heavy.moved).toBe(heavy.least);
    const back = placeSound(heavy.table, membersNamed(6), 3);
    expect(back.moved).toBe(back.least);
  });

  test("asserts that weights are within the limits and that ids are distinct", () => {
    const bad = [membersNamed(2, () => 0), membersNamed(2, () => 101), [...membersNamed(2), ...membersNamed(1)]];
    for (const members of bad)
      expect(() => atOnce(place({ old: [], members, copies: 1, seed: SEED }))).toThrow("invariant");
  });
});

/** A small random generator. The same seed gives the same run. */
function drawsFrom(seed: number): (below: number) => number {
  let state = (seed * 0x9e3779b1) >>> 0 || 1;
  return (below) => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) % below;
  };
}

/** One random change of nodes, weights or copies. The returned cluster still has the old table. */
function change(cluster: Cluster, draw: (below: number) => number, weight: () => number, name: string): Cluster {
  const { members } = cluster;
  const chosen = members[draw(members.length)]!;
  switch (draw(4)) {
    case 0:
      return { ...cluster, members: [...members, { id: name, weight: weight() }] };
    case 1:
      return members.length === 1 ? cluster : { ...cluster, members: members.filter((member) => member !== chosen) };
    case 2:
      return { ...cluster, copies: 1 + draw(5) };
    default: {
      const reweighted = { ...chosen, weight: weight() };
      return { ...cluster, members: members.map((member) => (member === chosen ? reweighted : member)) };
    }
  }
}

function runChanges(seed: number, weights: readonly number[]): void {
  const draw = drawsFrom(seed);
  const weight = (): number => weights[draw(weights.length)]!;
  let cluster: Cluster = { members: membersNamed(1 + draw(10), weight), copies: 1 + draw(5), table: [] };
  for (let step = 0; step < 12; step++) {
    const next = change(cluster, draw, weight, `new-${step}`);
    const placed = placeSound(cluster.table, next.members, next.copies, seed);
    const at = `seed ${seed} step ${step}`;
    if (weights.length === 1) expect(placed.moved, at).toBe(placed.least);
    else expect(canCopyLess(cluster.table, placed.table, next.members), at).toBe(false);
    cluster = { ...next, table: placed.table };
  }
}

describe("random sequences of changes keep the table correct, and nothing moves without need", () => {
  const seeds = Array.from({ length: LONG ? 4 : 2 }, (_, index) => index + 1);

  test.each(seeds)("equal weights, seed %i", (seed) => runChanges(seed, [1]));
  test.each(seeds)("weights 1 to 4, seed %i", (seed) => runChanges(seed, [1, 2, 3, 4]));
  test.each(seeds)("weights 0.5 to 100, seed %i", (seed) => runChanges(seed, [0.5, 1, 1, 2, 3.7, 10, 100]));

  test("the check detects a table that moves more than necessary", () => {
    const members = membersNamed(5);
    const old = atOnce(place({ old: [], members, copies: 2, seed: SEED }));
    expect(canCopyLess(old, old, members)).toBe(false);
    expect(canCopyLess(old, [...old.slice(1), ...old.slice(0, 1)], members)).toBe(true);
  });

  test("any old table becomes a correct one: with short lists, long lists, or nodes that are gone", () => {
    const ids = membersNamed(9).map((member) => member.id);
    const pattern = fc.array(fc.uniqueArray(fc.constantFrom(...ids), { maxLength: 6 }), {
      minLength: 1,
      maxLength: 40,
    });
    const members = fc.uniqueArray(fc.record({ id: fc.constantFrom(...ids), weight: fc.constantFrom(0.5, 1, 2, 30) }), {
      selector: (member) => member.id,
      minLength: 1,
    });
    fc.assert(
      fc.property(pattern, members, fc.integer({ min: 1, max: 6 }), fc.nat(), (lists, live, copies, seed) => {
        const old = Array.from({ length: SLOTS }, (_, slot) => lists[slot % lists.length]!);
        placeSound(old, live, copies, seed);
      }),
      { numRuns: LONG ? 20 : 10 },
    );
  });
});

describe("600 nodes", () => {
  test("are placed, and adding or removing one moves the minimum", () => {
    const start = placeSound([], membersNamed(599), 3);
    const added = placeSound(start.table, membersNamed(600), 3);
    const removed = placeSound(added.table, membersNamed(600).slice(1), 3);
    expect([added.moved, removed.moved]).toEqual([added.least, removed.least]);
  });
});
