// GenerationalMap behaves like a Map, even after many insertions and deletions.
import assert from "node:assert/strict";
import { expect, test } from "vitest";
import { GenerationalMap } from "../../shared/generational-map.ts";
import { seededRandom } from "../support/random.ts";

const byNumber = (a: number, b: number): number => a - b;

test("after random insertions and deletions it has the same entries as a Map", () => {
  const random = seededRandom(7);
  const model = new Map<number, number>();
  const map = new GenerationalMap<number, number>();
  for (let step = 0; step < 20_000; step++) {
    const key = Math.floor(random() * 300);
    if (random() < 0.55) {
      model.set(key, step);
      map.set(key, step);
    } else assert.equal(map.delete(key), model.delete(key));
    assert.equal(map.get(key), model.get(key));
    assert.equal(map.has(key), model.has(key));
    assert.equal(map.size, model.size);
    if (step % 5_000 === 0) expect([...map.values()].sort(byNumber)).toEqual([...model.values()].sort(byNumber));
  }
});

test("an entry survives the insertion and deletion of many others", () => {
  const map = new GenerationalMap<string, string>();
  map.set("stays", "here");
  for (let n = 0; n < 50_000; n++) {
    map.set(`k${n}`, "x");
    map.delete(`k${n}`);
  }
  expect(map.get("stays")).toBe("here");
  expect(map.size).toBe(1);
});
