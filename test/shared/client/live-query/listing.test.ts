// A listing against two sets, while spans that overlap, nest and touch are added and retained.
import assert from "node:assert/strict";
import fc from "fast-check";
import { test } from "vitest";
import { isIn, Listing, type Span } from "../../../../shared/client/live-query/listing.ts";

const KEYS = ["a", "b", "c", "d", "e", "f", "g", "h"];
const anySpan = fc
  .subarray([...KEYS, "i"], { minLength: 2, maxLength: 2 })
  .map(([low = "", high = ""]): Span => ({ low, high }));
const anyStep = fc.oneof(
  { weight: 3, arbitrary: fc.record({ added: anySpan, found: fc.subarray(KEYS) }) },
  fc.record({ key: fc.constantFrom(...KEYS), isPresent: fc.boolean() }),
  fc.record({ retained: fc.array(anySpan, { maxLength: 4 }) }),
);

function keysIn(span: Span): string[] {
  return KEYS.filter((key) => isIn(span, key));
}

/** The first keys, as far as they all pass. */
function leading(keys: readonly string[], passes: (key: string) => boolean): string[] {
  return keys.filter((_, at) => keys.slice(0, at + 1).every(passes));
}

test("it covers the union of its spans, and a scan gets a page or the gap at its start", () => {
  const property = fc.property(fc.array(anyStep), anySpan, fc.boolean(), (steps, wanted, reverse) => {
    const listing = new Listing();
    const present = new Set<string>();
    let covered = new Set<string>();
    const setPresence = (key: string, isPresent: boolean) => (isPresent ? present.add(key) : present.delete(key));
    const inOrder = (span: Span): string[] => (reverse ? keysIn(span).reverse() : keysIn(span));
    for (const step of steps) {
      if ("added" in step) {
        const found = step.found.filter((key) => isIn(step.added, key));
        listing.add(step.added, found);
        for (const key of keysIn(step.added)) if (!covered.has(key)) setPresence(key, found.includes(key));
        covered = new Set([...covered, ...keysIn(step.added)]);
      } else if ("retained" in step) {
        const spans = step.retained.filter((span) => keysIn(span).every((key) => covered.has(key)));
        listing.retain(spans);
        covered = new Set(spans.flatMap(keysIn));
      } else {
        listing.set(step.key, step.isPresent);
        setPresence(step.key, step.isPresent);
      }
      assert.deepEqual(new Set(KEYS.filter((key) => listing.covers(key))), covered);
      assert.deepEqual(listing.keys, [...present].filter((key) => covered.has(key)).sort());

      const known = leading(inOrder(wanted), (key) => covered.has(key));
      const page = listing.page(wanted, reverse, KEYS.length);
      assert.deepEqual(page ? inOrder(page.span) : [], known);
      assert.deepEqual(
        page?.keys ?? [],
        known.filter((key) => present.has(key)),
      );
      const missing = leading(inOrder(wanted), (key) => !covered.has(key));
      if (!page) assert.deepEqual(inOrder(listing.gap(wanted, reverse)), missing);
    }
  });
  fc.assert(property, { numRuns: 500 });
});
