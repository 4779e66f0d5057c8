// Pages that the adapter for Better Auth sorts in memory. test/clients/ compares small ones with SQLite.
import assert from "node:assert/strict";
import { test } from "vitest";
import { pageOf, type Row } from "../../../shared/adapters/better-auth/where.ts";
import { names } from "../client/collections/users.ts";

/** In ascending order, with nulls and ties. A sort drops rows twice on its way through them. */
const SORTED: Row[] = names(2_300).map((id, at) => ({ id, rank: at < 5 ? null : Math.floor(at / 3) - 2 }));

test.each(
  Object.entries({
    ascending: SORTED,
    descending: SORTED.toReversed(),
    scattered: SORTED.map((_, at) => SORTED[(at * 7) % SORTED.length]!),
  }),
)("a page of many rows that arrive %s is a slice of all of them", async (_, rows) => {
  async function* arriving(): AsyncGenerator<Row> {
    yield* rows;
  }
  for (const [offset, limit] of [
    [0, 1],
    [30, 4],
    [2_295, 10],
  ] as const) {
    const slice = (all: readonly Row[]): Row[] => all.slice(offset, offset + limit);
    assert.deepEqual(await pageOf(arriving(), { offset, limit }), slice(rows));
    for (const reverse of [false, true]) {
      const page = await pageOf(arriving(), { offset, limit, order: { field: "rank", reverse } });
      assert.deepEqual(page, slice(reverse ? SORTED.toReversed() : SORTED));
    }
  }
});
