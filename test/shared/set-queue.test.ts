// The queue without duplicates, against an array.
import fc from "fast-check";
import { expect, test } from "vitest";
import { SetQueue } from "../../shared/set-queue.ts";
import { LONG } from "../support/long.ts";

test("items leave in the order in which they came, whatever is deleted in between", () => {
  const step = fc.tuple(fc.constantFrom("add", "add", "delete", "shift"), fc.nat(12));
  const property = fc.property(fc.array(step, { maxLength: 100, size: "max" }), (steps) => {
    const queue = new SetQueue<number>();
    let model: number[] = [];
    for (const [action, item] of steps) {
      if (action === "shift") expect(queue.shift()).toBe(model.shift());
      else queue[action](item);
      if (action === "add" && !model.includes(item)) model.push(item);
      if (action === "delete") model = model.filter((other) => other !== item);
      expect(queue.size).toBe(model.length);
    }
  });
  fc.assert(property, { numRuns: LONG ? 5_000 : 50 });
});
