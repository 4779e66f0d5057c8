// M8: random clusters with zones. Every slot is in as many of them as possible, nodes are balanced
// within that, and few copies move. A small number of slots keeps this quick.
import fc from "fast-check";
import { beforeAll, describe, expect, test } from "vitest";
import { place, type SlotTable } from "../../../../coordinator/core/ring/placement.ts";
import { atOnce } from "../../../../coordinator/core/work.ts";
import type { RingNode } from "../../../../coordinator/core/ring/ring.ts";
import { SLOTS } from "../../../../shared/limits.ts";
import { LONG } from "../../../support/long.ts";
import { brokenSlots, heldBy, membersNamed, moved } from "./placement-facts.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

const SEED = 7;
const RUNS = { numRuns: LONG ? 450 : 150 };

beforeAll(() => simulateSlots(64));

/** Nodes in zones of these sizes. */
function nodesIn(...sizes: readonly number[]): RingNode[] {
  return sizes.flatMap((size, zone) =>
    Array.from({ length: size }, (_, index) => ({ id: `z${zone}-${index}`, weight: 1, zone: `z${zone}` })),
  );
}

function countIn(list: readonly string[], members: readonly RingNode[]): Map<string, number> {
  const counts = new Map(members.map(({ zone = "" }) => [zone, 0]));
  for (const { id, zone = "" } of members) if (list.includes(id)) counts.set(zone, counts.get(zone)! + 1);
  return counts;
}

/** Complaints about slots with two copies more in one zone than in another that has free nodes. */
function unevenSlots(table: SlotTable, members: readonly RingNode[]): string[] {
  const sizes = countIn(
    members.map(({ id }) => id),
    members,
  );
  return table.flatMap((list, slot) => {
    const counts = countIn(list, members);
    const most = Math.max(...counts.values());
    const isEven = [...counts].every(([zone, count]) => most - count < 2 || count === sizes.get(zone));
    return isEven ? [] : [`slot ${slot}: ${list.join(" ")}`];
  });
}

/**
 * Complaints about nodes that hold more than others for their weight, although a copy could go
 * there. Rounding may add two slots to one of them, and take two from the other.
 */
function unbalanced(table: SlotTable, members: readonly RingNode[]): string[] {
  const held = heldBy(table);
  const load = ({ id, weight }: RingNode, rounding: number): number => ((held.get(id) ?? 0) + rounding) / weight;
  const counts = table.map((list) => countIn(list, members));
  const mayGive = (from: RingNode, to: RingNode): boolean =>
    from.zone === to.zone ||
    table.some(
      (list, slot) =>
        !list.includes(to.id) && (counts[slot]!.get(from.zone ?? "") ?? 0) > (counts[slot]!.get(to.zone ?? "") ?? 0),
    );
  return members.flatMap((from) =>
    members
      .filter((to) => (held.get(to.id) ?? 0) + 2 < SLOTS && load(from, -2) > load(to, 2) && mayGive(from, to))
      .map((to) => `${from.id} holds ${held.get(from.id)}, and ${to.id} only ${held.get(to.id)}`),
  );
}

function placeSound(old: SlotTable, members: readonly RingNode[], copies: number): string[][] {
  const table = atOnce(place({ old, members, copies, seed: SEED }));
  expect(brokenSlots(table, members, copies)).toEqual([]);
  expect(unevenSlots(table, members)).toEqual([]);
  expect(unbalanced(table, members)).toEqual([]);
  expect(moved(table, atOnce(place({ old: table, members, copies, seed: SEED }))), "placed again").toBe(0);
  return table;
}

const node = fc.record({ weight: fc.constantFrom(1, 1, 2, 5), zone: fc.constantFrom("a", "a", "b", "c", "d") });
const cluster = fc.array(node, { minLength: 1, maxLength: 14 }).map((nodes) => {
  return nodes.map((one, index): RingNode => ({ id: `node-${index}`, ...one }));
});
const copies = fc.integer({ min: 1, max: 6 });

describe("random clusters", () => {
  test("have every slot in as many zones as possible, and share the rest by weight", () => {
    fc.assert(
      fc.property(cluster, copies, (members, wanted) => {
        const unzoned = members.map(({ id, weight }) => ({ id, weight }));
        placeSound(atOnce(place({ old: [], members: unzoned, copies: wanted, seed: SEED })), members, wanted);
      }),
      RUNS,
    );
  });

  test("stay so when a node comes, goes, or moves to another zone", () => {
    fc.assert(
      fc.property(cluster, node, copies, fc.nat(), (members, added, wanted, number) => {
        const index = number % members.length;
        let table = placeSound([], members, wanted);
        const grown = [...members, { id: "new", ...added }];
        table = placeSound(table, grown, wanted);
        const shrunk = grown.toSpliced(index, 1);
        table = placeSound(table, shrunk, wanted);
        placeSound(table, shrunk.with(0, { ...shrunk[0]!, zone: added.zone }), wanted);
      }),
      RUNS,
    );
  });
});

describe("three copies", () => {
  test("in zones of equal size: nodes hold the same, and a node that comes or goes moves only its share", () => {
    const table = placeSound([], nodesIn(2, 2, 2), 3);
    expect(new Set(heldBy(table).values())).toEqual(new Set([SLOTS / 2]));
    const grown = placeSound(table, nodesIn(3, 2, 2), 3);
    expect(moved(table, grown)).toBe(heldBy(grown).get("z0-2"));
    const shrunk = placeSound(grown, nodesIn(2, 2, 2), 3);
    expect(moved(grown, shrunk)).toBe(heldBy(grown).get("z0-2"));
  });

  test("in two zones: both have some of each slot", () => {
    const table = placeSound([], nodesIn(3, 3), 3);
    for (const list of table) expect(Math.max(...countIn(list, nodesIn(3, 3)).values())).toBe(2);
  });

  test("in one large zone and two small ones: the single nodes hold every slot", () => {
    const held = heldBy(placeSound([], nodesIn(4, 1, 1), 3));
    expect([held.get("z1-0"), held.get("z2-0"), held.get("z0-0")]).toEqual([SLOTS, SLOTS, SLOTS / 4]);
  });
});

test("a zone at some nodes only changes nothing", () => {
  const members = membersNamed(6);
  const some = members.map((member, index) => (index < 5 ? { ...member, zone: `z${index % 3}` } : member));
  const input = { old: [], copies: 3, seed: SEED };
  expect(atOnce(place({ ...input, members: some }))).toEqual(atOnce(place({ ...input, members })));
});

test("when all nodes get their zones, only copies that share one move", () => {
  const members = nodesIn(2, 2, 2);
  const old = atOnce(
    place({
      old: [],
      members: members.map(({ id, weight }) => ({ id, weight })),
      copies: 3,
      seed: SEED,
    }),
  );
  const sharing = old.filter((list) => Math.max(...countIn(list, members).values()) > 1).length;
  expect(sharing).toBeGreaterThan(0);
  expect(moved(old, placeSound(old, members, 3))).toBe(sharing);
});
