// C8, C20: when a stored value proves that a first attempt was not applied, at each boundary.
import { expect, test } from "vitest";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import { checkTraceable, earliestOf, isOlder } from "../../../../coordinator/core/retries/first-attempt.ts";
import { Takeover } from "../../../../coordinator/core/retries/takeover.ts";
import type { Version } from "../../../../shared/model/record.ts";

test("a first attempt follows the newest version that its request names, wherever that is", () => {
  const checks = (version: string) => [
    { key: "a", version },
    { key: "b", version: null },
    { key: "c", version: "3.2" },
  ];
  expect([
    earliestOf({ firstEpoch: 3, firstAfter: "3.10", ifVersion: "3.9" }, checks("3.9")),
    earliestOf({ firstEpoch: 3, firstAfter: "3.9", ifVersion: "3.10" }, checks("3.9")),
    earliestOf({ firstEpoch: 3, firstAfter: "3.9", ifVersion: "3.9" }, checks("3.10")),
    earliestOf({ firstEpoch: 4, firstAfter: "3.10" }),
    earliestOf({ firstEpoch: 0 }),
    earliestOf({ firstAfter: "3.10" }),
  ]).toEqual([[3, 11], [3, 11], [3, 11], [4, 0], [0, 0], undefined]);
});

test.each<[Version, object, boolean]>([
  [[3, 4], {}, true],
  [[3, 5], {}, false],
  [[3, 4], { lostBefore: [3, 5] }, true],
  [[3, 4], { lostBefore: [3, 6] }, false],
  [[0, 0], { purged: [3, 4], purgedIn: 4 }, true],
  [[0, 0], { purged: [3, 5], purgedIn: 4 }, false],
  [[0, 0], { purged: [3, 5], purgedIn: 3 }, true],
  [[3, 4], { purged: [3, 5], purgedIn: 4 }, true],
])("the origin %j, with %j, is older than an attempt from 3.5 on: %s", (origin, state, expected) => {
  const searcher = { takeover: new Takeover(4, 0), time: () => 0, state };
  const found = { status: "ok", version: [4, 9], origin, value: null, expiresAt: 0 } as const;
  expect(isOlder(searcher, { key: "k", operation: "a#1", earliest: [3, 5] }, found)).toBe(expected);
});

test("a retry is refused if its first attempt went to a newer leader, or into lost data", () => {
  const epoch = { number: 5, state: { lostBefore: [4, 0] } } as unknown as Epoch;
  for (const fields of [{}, { firstEpoch: 4 }, { firstEpoch: 5 }, { firstAfter: "4.0" }])
    expect(() => checkTraceable(epoch, fields)).not.toThrow();
  expect(() => checkTraceable(epoch, { firstEpoch: 6 })).toThrow("newer leader");
  for (const fields of [{ firstEpoch: 3 }, { firstEpoch: 4, firstAfter: "3.9" }, { firstAfter: "3.9" }])
    expect(() => checkTraceable(epoch, fields)).toThrow("older data");
});
