// Random functions for `watchQuery`, as a developer in a hurry writes them: any public read, with or
// without `tx`, awaited or not. After a write, the result is current, or there was a warning or an
// error. A function without a mistake has neither.
import fc from "fast-check";
import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import type { Transaction } from "../../../../shared/client/client.ts";
import { LONG } from "../../../support/long.ts";
import { until } from "../../../support/polling.ts";
import { kv, useStore } from "../collections/users.ts";
import { useWarnings, warned } from "../collections/warned.ts";
import { changeAll, FOLLOWED_READS, OTHER_READS, type Site, siteOf } from "./public-reads.ts";

const READS = { ...FOLLOWED_READS, ...OTHER_READS };

interface Step {
  readonly read: string;
  readonly hasTx: boolean;
  /** `caught`: in a `Promise.all` that fails first. `late`: once the loop has the first result. */
  readonly way: "awaited" | "caught" | "not awaited" | "late";
  /** It begins with a `tx.get` of this key, which other steps may have read. */
  readonly after: string | undefined;
}

const followed = fc.record({ read: fc.constantFrom(...Object.keys(FOLLOWED_READS)), hasTx: fc.constant(true) });
const unfollowed = fc.record({ read: fc.constantFrom(...Object.keys(READS)), hasTx: fc.constant(false) });
const manner = fc.record({
  way: fc.constantFrom<Step["way"]>("awaited", "awaited", "caught", "caught", "not awaited", "late"),
  after: fc.constantFrom(undefined, "title", "user:1"),
});
const anyStep = fc
  .tuple(fc.oneof({ arbitrary: followed, weight: 3 }, unfollowed), manner)
  .map(([what, how]): Step => ({ ...what, ...how }))
  // What begins after the run and has no `tx` is not the function's read.
  .filter(({ hasTx, way, after }) => hasTx || way !== "late" || after !== undefined);

function functionOf(site: Site, steps: readonly Step[], shown: Promise<void>, running: Promise<unknown>[]) {
  return async (tx: Transaction): Promise<unknown[]> => {
    const page: unknown[] = [];
    const fill = async ({ read, hasTx, way, after }: Step, place: number): Promise<void> => {
      if (way === "late") await shown;
      if (after !== undefined) await tx.get(after);
      page[place] = await READS[read]!(site, hasTx ? tx : undefined);
    };
    for (const [place, step] of steps.entries()) {
      const filling = fill(step, place);
      running.push(filling.catch(() => {}));
      if (step.way === "awaited") await filling;
      if (step.way === "caught") await Promise.all([filling, Promise.reject(new Error("not found"))]).catch(() => {});
    }
    return page;
  };
}

async function check(site: Site, steps: readonly Step[]): Promise<void> {
  let show = (): void => {};
  const running: Promise<unknown>[] = [];
  const results = site.kv.watchQuery(functionOf(site, steps, new Promise((resolve) => (show = resolve)), running));
  const told: unknown[] = [];
  let last: unknown[] | undefined;
  const loop = (async () => {
    for await (const page of results) last = [...page];
  })().catch((error: unknown) => told.push(error));
  try {
    await until("the first result", () => last !== undefined || told.length > 0);
    show();
    await Promise.all(running);
    await changeAll(site);
    const current = await Promise.all(steps.map(({ read }) => READS[read]!(site)));
    await until("a current result, a warning or an error", () => {
      told.push(...warned());
      return told.length > 0 || isDeepStrictEqual(last, current);
    });
    if (steps.every(({ hasTx, way }) => hasTx && way !== "late")) expect(told).toEqual([]);
  } finally {
    await Promise.all([results.return(), loop]);
    await Promise.all(running);
    site.map.close();
    warned();
  }
}

useStore();
useWarnings();

// A read that only warns once it has its data would miss the end of such a run.
test("every read without tx says so, although the function does not wait for it", async () => {
  for (const read of Object.keys(READS))
    await check(await siteOf(kv.prefix(`${read}:`)), [{ read, hasTx: false, way: "caught", after: "title" }]);
});

test("a live query is current, or says that it is not", async () => {
  let sites = 0;
  const property = fc.asyncProperty(fc.array(anyStep, { minLength: 1, maxLength: 4 }), async (steps) => {
    await check(await siteOf(kv.prefix(`${sites++}:`)), steps);
  });
  // A stale result is only known after a minute, which is too long for shrinking.
  await fc.assert(property, { numRuns: LONG ? 1_500 : 150, endOnFailure: true });
});
