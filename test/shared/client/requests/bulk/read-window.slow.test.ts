// Bulk calls on large values. test/round-trips/ counts round trips for small ones.
import { expect, test } from "vitest";
import { BATCH_UNITS, READ_UNITS, ReadWindow } from "../../../../../shared/client/requests/bulk/read-window.ts";
import { LONG } from "../../../../support/long.ts";
import { startCluster } from "../../../../support/test-cluster.ts";

const MEBIBYTE = "x".repeat(1024 * 1024);

test("the window narrows after large values, and widens again after small ones", () => {
  const window = new ReadWindow();
  const widths = [MEBIBYTE, "1", "1", "1", "1", "1", "1"].map((previous) => {
    let width = 0;
    for (; window.units < BATCH_UNITS; width++) window.begin(READ_UNITS, 0);
    for (let count = 0; count < width; count++) window.end(READ_UNITS, { previous });
    return width;
  });
  expect([widths[0], widths[1], widths.at(-1)]).toEqual([2_048, 128, 2_048]);
});

test.each([
  [128, 1],
  [129, 2],
  [1_000_000, 16],
])("the first of %d keys may take %d times its timeout", (keys, timeouts) => {
  expect(new ReadWindow().begin(READ_UNITS, keys)).toBe(timeouts);
});

// The window makes a minute of this timeout, so the speed of the machine does not matter.
test("large values do not time out after 2,000 small ones", async () => {
  const [count, timeoutMs] = [LONG ? 300 : 40, 500];
  await using cluster = await startCluster({ nodes: 1, replicas: 1 });
  await using kv = await cluster.connect();
  const pairs = Array.from({ length: 2_000 + count }, (_, at) => [`key:${at}`, at < 2_000 ? "1" : MEBIBYTE] as const);
  await kv.putMany(pairs);
  const keys = pairs.map(([key]) => key);
  const found = await kv.deleteMany(keys, { previous: true, timeoutMs });
  const lengths = found.map((one) => (one.status === "fulfilled" ? one.value.previous?.length : String(one.reason)));
  expect(lengths).toEqual(pairs.map(([, value]) => value.length));
});
