// Transactions above 256 KiB during a rolling upgrade from the previous release.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { commitPairs, expectCommitted, largestPairs } from "../../support/large-transactions.ts";
import { longTest } from "../../support/long.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { Doors } from "../../support/value-paths.ts";

const KIB = 1024;
const MESSAGE = "does not support a transaction of this size: upgrade it; nothing was sent";
const REFUSED = {
  code: "UNSUPPORTED_PROTOCOL",
  outcome: "failed",
  message: expect.stringContaining(MESSAGE) as unknown,
};

describe.skipIf(!hasReleases())("beside the previous release", () => {
  let doors: Doors;
  beforeAll(async () => {
    doors = await Doors.start({ nodes: 1, build: buildRelease(PREVIOUS_RELEASE) });
  });
  afterAll(() => doors.close());

  test("its leader gets what it can take, and nothing else", async () => {
    const { kv } = doors;
    const escaped = Array.from({ length: 250 }, (_, at) => String(at).padEnd(KIB, "\u0001"));
    const longLine = escaped.reduce((atomic, key) => atomic.check(key, null), kv.atomic().put("line", "1"));
    const [within, ...refused] = await Promise.allSettled([
      commitPairs(kv, [["a", "\u0000".repeat(256 * KIB - 1)]]),
      commitPairs(kv, [["b", "x".repeat(256 * KIB)]]),
      commitPairs(kv, largestPairs("c~", "letters")),
      longLine.commit(),
    ]);
    expect(within.status).toBe("fulfilled");
    expect(refused).toMatchObject([{ reason: REFUSED }, { reason: REFUSED }, { reason: REFUSED }]);
    await expect(doors.script("atomic", `put d ${"x".repeat(256 * KIB)}`, "commit")).rejects.toThrow(MESSAGE);
    expect((await kv.scanPage()).keys).toEqual(["a"]);
  });

  test("a Redis port runs such an MSET or EXEC as a batch, in the order of its pipeline", async () => {
    const value = "x".repeat(200 * KIB);
    const mset = await doors.redis(["mset", "m1", value, "m2", value], ["set", "m2", "later"], ["strlen", "m2"]);
    const exec = await doors.redis(["multi"], ["set", "e1", value], ["set", "e2", value], ["exec"]);
    expect([mset, exec.at(-1)]).toEqual([
      ["+OK", "+OK", 5],
      ["+OK", "+OK"],
    ]);
    expect((await doors.kv.get("m2"))?.text()).toBe("later");
  });

  longTest("its node stores the longest journal, and its coordinator takes over after a large one", async () => {
    const { cluster, kv } = doors;
    const restartAs = async (build: string | undefined): Promise<void> => {
      await cluster.killCoordinator();
      cluster.build = build;
      await cluster.startCoordinator();
      await kv.put("connected", "");
    };
    await restartAs(undefined);
    const worst = largestPairs("worst~", "control characters");
    await commitPairs(kv, worst);
    await expectCommitted(kv, worst);
    const last = largestPairs("last~", "invalid UTF-8");
    await commitPairs(kv, last);
    await restartAs(buildRelease(PREVIOUS_RELEASE));
    await expectCommitted(kv, last);
  });
});
