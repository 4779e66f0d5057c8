// InFlightCalls behaves like a Map, even if some calls are answered very late.
import assert from "node:assert/strict";
import { expect, test } from "vitest";
import { InFlightCalls } from "../../../../shared/client/connection/calls.ts";
import { seededRandom } from "../../../support/random.ts";

interface Call {
  readonly id: number;
}

test("after random calls, answered soon or late, it has the same entries as a Map", () => {
  const random = seededRandom(11);
  const model = new Map<number, Call>();
  const calls = new InFlightCalls<Call>();
  for (let id = 1; id <= 60_000; id++) {
    const call = { id };
    model.set(id, call);
    calls.add(call);
    const settled = id - Math.floor(random() ** 8 * 12_000);
    const one = model.get(settled);
    assert.equal(calls.get(settled), one);
    if (one !== undefined) {
      model.delete(settled);
      calls.remove(one);
      if (id % 10 === 0) calls.remove(one);
      assert.equal(calls.get(settled), undefined);
    }
    assert.equal(calls.size, model.size);
    if (id % 7_000 === 0) expect(calls.all()).toEqual([...model.values()]);
  }
  expect(model.size, "some are very late").toBeGreaterThan(1_000);
  for (const [id, call] of model) assert.equal(calls.get(id), call);
});

test("an unknown id gives undefined", () => {
  const calls = new InFlightCalls<Call>();
  calls.add({ id: 4_097 });
  expect([1, 8_193, undefined as unknown as number].map((id) => calls.get(id))).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
  expect(calls.all()).toEqual([{ id: 4_097 }]);
});
