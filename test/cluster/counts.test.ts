// `stats` is right during an import, and after restarts.
import { afterEach, expect, test } from "vitest";
import { connect } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";

const KEYS = 10_000;
const AT_ONCE = 1_000;

afterEach(() => closeEverything());

const keys = (start: number, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `key ${start + index}`);

/** Waits for `putMany` or `deleteMany`. No operation may fail. */
async function succeeded(results: Promise<PromiseSettledResult<unknown>[]>): Promise<void> {
  expect((await results).filter(({ status }) => status === "rejected")).toEqual([]);
}

test("stats follows an import, deletes and restarts, and never counts a key twice", async () => {
  const cluster = await ClusterProcess.start();
  const client = await connect(cluster.addresses, PATIENT);
  const put = (start: number, value: string): Promise<void> =>
    succeeded(client.putMany(keys(start, AT_ONCE).map((key) => [key, value] as const)));
  try {
    for (let start = 0; start < KEYS; start += AT_ONCE) {
      const puts = put(start, "x");
      const { distinctKeys } = await cluster.call({ op: "stats" });
      expect(distinctKeys).toBeGreaterThanOrEqual(start);
      expect(distinctKeys).toBeLessThanOrEqual(start + AT_ONCE);
      await puts;
    }
    await put(0, "again");
    await succeeded(client.deleteMany(keys(0, 100)));
    const left = KEYS - 100;
    const exact = { totalKeys: 3 * left, distinctKeys: left };
    await until(
      "the third copies",
      async () => (await cluster.call({ op: "stats" })).totalKeys === 3 * left || undefined,
    );
    expect(await cluster.call({ op: "stats" })).toMatchObject(exact);
    await cluster.killAll();
    await cluster.startAll();
    await cluster.healthy();
    await until(
      "all nodes to answer",
      async () => (await cluster.call({ op: "stats" })).notes === undefined || undefined,
    );
    expect(await cluster.call({ op: "stats" })).toMatchObject(exact);
  } finally {
    await client.close();
  }
});
