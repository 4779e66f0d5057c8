import fc from "fast-check";
import { expect, test } from "vitest";
import { fnv1a } from "../../../../shared/model/hash.ts";
import { OutcomeMap } from "../../../../coordinator/core/retries/dedup.ts";

test("an outcome map behaves like a Map, even with very similar ids and after it was cleared", () => {
  const ids = fc.array(fc.oneof(fc.string({ maxLength: 3 }), fc.string({ unit: "binary", maxLength: 40 })), {
    maxLength: 700,
    size: "max",
  });
  fc.assert(
    fc.property(fc.array(ids, { minLength: 1, maxLength: 3 }), fc.nat(), (rounds, salt) => {
      const table = new OutcomeMap();
      for (const round of rounds) {
        const known = new Map<string, number>();
        for (const [outcome, id] of round.entries()) {
          const entry = table.find(id, fnv1a(id, salt));
          expect(entry >= 0).toBe(known.has(id));
          if (entry < 0) table.add(id, fnv1a(id, salt), -1);
          table.put(entry < 0 ? table.size - 1 : entry, outcome, outcome + 1);
          known.set(id, outcome);
        }
        expect(table.size).toBe(known.size);
        for (const [id, outcome] of known) {
          const entry = table.find(id, fnv1a(id, salt));
          expect(table.outcomeOf(entry)).toBe(outcome);
          expect(table.epochOf(entry)).toBe(outcome + 1);
          expect(table.idOf(entry)).toBe(id);
        }
        table.clear();
        for (const id of known.keys()) expect(table.find(id, fnv1a(id, salt))).toBe(-1);
      }
    }),
    // A fault of its growth needs hundreds of ids, which take long to shrink.
    { numRuns: 5, endOnFailure: true },
  );
});
