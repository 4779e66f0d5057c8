import { expect, test } from "vitest";
import { damageText, lostKeys } from "../../../../storage-node/engine/table/damage.ts";

test("slots that have lost keys for one cause share a sentence", () => {
  const found = [3, 4, 5].map((slot) => lostKeys(slot, "page 7 is damaged"));
  expect(damageText(found.slice(0, 1))).toBe("slot 3 has lost keys, because page 7 is damaged");
  expect(damageText(found)).toBe("3 slots have lost keys, because page 7 is damaged");
});
