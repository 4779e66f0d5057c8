// A change in a commit takes the options of the single call. The single calls are the oracle: they
// run one after the other on a twin of each key.
import fc from "fast-check";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { type Atomic, type KvClient, KvError } from "../../../../shared/client/client.ts";
import { LONG } from "../../../support/long.ts";
import { PATIENT } from "../../../support/patient.ts";

let cluster: TestCluster;
let kv: KvClient;
beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

const HOUR_MS = 3_600_000;
const KEYS = ["a", "b"];
/** The leader keeps the second one only if a condition has it, and fetches the third separately. */
const VALUE = fc.constantFrom("", "7", "m".repeat(100), "l".repeat(70_000));
const KEY = fc.constantFrom(...KEYS);
const IF_VALUE = fc.record({ ifValue: VALUE });
const IF_NO_VERSION = { ifVersion: null };
const CHANGE = fc.oneof(
  fc.record({
    op: fc.constant("put" as const),
    key: KEY,
    value: VALUE,
    lifetime: fc.constantFrom(
      {},
      { ttlMs: 2 * HOUR_MS, keepTtl: false },
      { keepTtl: true },
      { expiresAt: new Date(1) },
    ),
    condition: fc.oneof(fc.constantFrom({}, { ifAbsent: true }, { ifPresent: true }, IF_NO_VERSION), IF_VALUE),
  }),
  fc.record({
    op: fc.constant("delete" as const),
    key: KEY,
    condition: fc.oneof(fc.constantFrom({}, IF_NO_VERSION), IF_VALUE),
  }),
  fc.record({ op: fc.constant("increment" as const), key: KEY, lifetime: fc.constantFrom({}, { ttlMs: 3 * HOUR_MS }) }),
);
type Change = typeof CHANGE extends fc.Arbitrary<infer Value> ? Value : never;

function apply(target: KvClient | Atomic, change: Change): unknown {
  if (change.op === "delete") return target.delete(change.key, change.condition);
  if (change.op === "increment") return target.increment(change.key, 1, change.lifetime);
  return target.put(change.key, change.value, { ...change.lifetime, ...change.condition });
}

async function stateOf(client: KvClient): Promise<unknown> {
  const entries = await Promise.all(KEYS.map((key) => client.get(key)));
  return entries.map((entry) => entry && [entry.text(), Math.round((entry.ttlMs ?? 0) / HOUR_MS)]);
}

const codeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "ok",
    ({ code }: KvError) => code,
  );

test("a commit does what its single calls do, or else fails as the first of them, and changes nothing", async () => {
  let runs = 0;
  const before = fc.tuple(fc.option(VALUE), fc.option(VALUE));
  const property = fc.asyncProperty(
    before,
    fc.array(CHANGE, { minLength: 1, maxLength: 3 }),
    async (values, changes) => {
      const [single, joint] = [kv.prefix(`single${++runs}:`), kv.prefix(`joint${runs}:`)];
      const stored = KEYS.flatMap((key, at) => (typeof values[at] === "string" ? [[key, values[at]] as const] : []));
      await Promise.all([single, joint].map((client) => client.putMany(stored, { ttlMs: HOUR_MS })));
      const unchanged = await stateOf(joint);
      const oneByOne = async (): Promise<void> => {
        for (const change of changes) await apply(single, change);
      };
      const expected = await codeOf(oneByOne());
      const commit = joint.atomic();
      for (const change of changes) apply(commit, change);
      expect(await codeOf(commit.commit())).toBe(expected);
      expect(await stateOf(joint)).toEqual(expected === "ok" ? await stateOf(single) : unchanged);
    },
  );
  await fc.assert(property, { numRuns: LONG ? 1_000 : 60 });
});

test("a failed condition names its key and the current version, also beside a message", async () => {
  const shop = kv.prefix("shop:");
  const { version } = await shop.put("tea", "1");
  const stale = shop.atomic().add(shop.stream("log"), 1).delete("tea", { ifVersion: "1.999999" });
  await expect(stale.commit()).rejects.toMatchObject({ code: "CONDITION_FAILED", details: { key: "tea", version } });
  await shop.atomic().add(shop.stream("log"), 2).delete("tea", { ifVersion: version }).commit();
  expect([await shop.get("tea"), (await shop.get("log~head"))?.text()]).toEqual([null, "1"]);
});

test("a failed condition is no conflict, so the transaction does not run again", async () => {
  await kv.put("taken", "1");
  const work = vi.fn<Parameters<KvClient["transaction"]>[0]>((tx) => tx.put("taken", "2", { ifAbsent: true }));
  await expect(kv.transaction(work)).rejects.toMatchObject({ code: "CONDITION_FAILED", details: { key: "taken" } });
  expect(work).toHaveBeenCalledOnce();
});

test("options that the single call refuses are refused", () => {
  expect(() => kv.atomic().put("a", "1", { ifAbsent: true, ifValue: "1" })).toThrow("not both");
  expect(() => kv.atomic().put("a", "1", { keepTtl: true, ttlMs: 1 })).toThrow("not both");
  expect(() => kv.atomic().delete("a", { ifVersion: "" })).toThrow("ifVersion must be");
  expect(() => kv.atomic().increment("a", 1, { ttlMs: 0 })).toThrow(KvError);
});
