// For tests that need only one item of a watch, a stream or a listing.
import assert from "node:assert/strict";

/** The first item of a loop, which it then ends. */
export async function firstOf<Item>(items: AsyncIterable<Item>): Promise<Item> {
  for await (const item of items) return item;
  return assert.fail("the loop has ended without an item");
}
