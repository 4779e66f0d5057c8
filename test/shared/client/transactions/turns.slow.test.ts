// Busy keys on real stores (T17). The simulator has the rules that depend on time.
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import { Session } from "../../../../shared/client/connection/session.ts";
import { outside } from "../../../../shared/client/context/function-run.ts";
import { TURN_MS } from "../../../../shared/limits.ts";
import { timeSource } from "../../../../shared/process/time-source.ts";
import { TeamCluster } from "../../../applications/team-cluster.ts";
import { replace } from "../../../simulation/world/virtual-time.ts";
import { numbers, runsBeside, STORES, useStore } from "./stores.ts";

/** What the leader has answered to each claim since this call. */
function answersToClaims(): () => Promise<unknown[]> {
  const spy = vi.spyOn(Session.prototype, "call");
  onTestFinished(() => spy.mockRestore());
  return () =>
    Promise.all(spy.mock.results.filter((_, at) => "reads" in spy.mock.calls[at]![0]).map(({ value }) => value));
}

async function expectTurn(kv: KvClient): Promise<void> {
  const answers = answersToClaims();
  const read = async (tx: Transaction) => [await tx.get("key"), await tx.scan({ prefix: "rows~" }).next()];
  expect(await runsBeside(kv, read)).toBe(1);
  expect(await answers()).toEqual([]);
  expect(await runsBeside(kv, read, () => kv.put("key", "changed"))).toBe(2);
  expect(await answers()).toMatchObject([{ isFirst: true }]);
}

describe.each(STORES)("on %s", (kind) => {
  const client = useStore(kind);

  test("a transaction claims its keys, but only after a conflict", () => expectTurn(client()));

  test.each(["commits", "only reads", "throws", "is aborted"])(
    "a transaction that %s leaves its claim",
    async (end) => {
      const kv = client();
      using spy = vi.spyOn(Session.prototype, "call");
      const stop = new AbortController();
      let runs = 0;
      const work = async (tx: Transaction): Promise<void> => {
        await tx.get("key");
        if (++runs === 1) await outside(() => kv.put("key", "changed"));
        else if (end === "only reads") return;
        else if (end === "throws") throw new Error("the function has failed");
        else if (end === "is aborted") stop.abort();
        tx.put("key", "own");
      };
      await Promise.allSettled([kv.transaction(work, { signal: stop.signal })]);
      const requests = spy.mock.calls.map(([request]) => request).filter(({ op }) => op === "waitturn");
      expect(requests.map((request) => ("reads" in request ? "claims" : "leaves"))).toEqual(["claims", "leaves"]);
    },
  );

  test("60 callers without a pause all get their numbers", async () => {
    const kv = client();
    const next = (): Promise<number> =>
      kv.transaction(async (tx) => {
        const number = Number((await tx.get("counter"))?.text() ?? 0);
        tx.put("counter", `${number + 1}`);
        return number;
      });
    const given = await Promise.all(numbers(60).map(async () => [await next(), await next()]));
    expect(given.flat().sort((one, other) => one - other)).toEqual(numbers(120));
  });
});

test("an application that adds its prefix itself gets turns, too", async () => {
  const cluster = await TeamCluster.start(["A"]);
  onTestFinished(() => cluster.close());
  await using kv = await cluster.connect(await cluster.addApp("news", "news:"));
  await expectTurn(kv.prefix("news:"));
});

describe("a function that outlasts a turn", () => {
  const client = useStore("open");

  test("says so when it fails", async () => {
    const kv = client();
    const { monotonicMs } = timeSource;
    let skippedMs = 0;
    onTestFinished(replace(timeSource, { monotonicMs: () => monotonicMs() + skippedMs }));
    const slow = kv.transaction(
      async (tx) => {
        await tx.get("key");
        await outside(() => kv.put("key", "changed"));
        skippedMs += 25 * TURN_MS;
        tx.put("key", "slow");
      },
      { timeoutMs: 60_000 },
    );
    await expect(slow).rejects.toThrow(/Its function takes over 1000 ms, .*: move slow work out of it/);
  });
});
