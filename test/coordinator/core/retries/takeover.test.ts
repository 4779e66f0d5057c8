// C8, C21: what a new leader may conclude about a retry, at each boundary.
import { expect, test } from "vitest";
import { Ancestry, ClientOrder, receiptPart } from "../../../../coordinator/core/retries/receipts.ts";
import { Takeover } from "../../../../coordinator/core/retries/takeover.ts";
import { DEADLINE_MS_MAX } from "../../../../shared/limits.ts";

test("the origin that a predecessor has left counts only for the first arrival of an operation of its time", () => {
  const originFor = (firstEpoch: number, arrivals: number, epoch = 4, now = 0): unknown => {
    const takeover = new Takeover(5, 0);
    for (let arrival = 0; arrival < arrivals; arrival++) takeover.arrived({ operation: "a#1", firstEpoch });
    takeover.replaced("k", [epoch, 7], now);
    return takeover.originFor("a#1", "k");
  };
  for (const origin of [originFor(4, 1), originFor(1, 1, 4, DEADLINE_MS_MAX)]) expect(origin).toEqual([4, 7]);
  const others = [originFor(0, 1), originFor(5, 1), originFor(4, 0), originFor(4, 2), originFor(4, 1, 5)];
  expect([...others, originFor(4, 1, 4, DEADLINE_MS_MAX + 1)].filter(Boolean)).toEqual([]);
});

test("a write may be overtaken by a later one of its own client, in whichever order those are found", () => {
  const order = new ClientOrder();
  for (const operation of ["ann#9", "ann#10", "ann#2", "bob#99"]) order.add(operation);
  const operations = ["ann#9", "ann#10", "ann#11", "eve#1", "ann!1", "ann:11", "any id"];
  expect(operations.filter((operation) => order.mayBeOvertaken(operation))).toEqual(["ann#9", "ann:11", "any id"]);
});

test("a chain of receipts keeps every field of its operations, and passes abandoned writes", () => {
  const ancestry = new Ancestry([3, 9]);
  const newest = receiptPart("a#2", [3, 8], { value: "0", expiresAt: 77 }) + receiptPart("語 x", [3, 9]);
  const receipts = [
    [[3, 9], `2.4${newest}`],
    [[2, 6], `2.4${receiptPart("lost#1", [2, 6])}`],
    [[2, 4], `1.1${receiptPart("a#1", [2, 4], { bytes: 0 })}`],
  ] as const;
  ancestry.extend({ status: "ok", receipts });
  expect(ancestry.oldest).toEqual([1, 1]);
  expect([...ancestry.operations]).toEqual([
    ["a#2", { version: [3, 8], result: "0", expiresAt: 77 }],
    ["a#1", { version: [2, 4], result: "0", expiresAt: 0 }],
  ]);
});
