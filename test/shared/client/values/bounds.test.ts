// `min` and `max` of increments, alone and in transactions. The client library talks to a real
// cluster in this process, or to a fake coordinator.
import fc from "fast-check";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import {
  type Atomic,
  attempt,
  type Bounds,
  connect,
  type KvClient,
  type Transaction,
} from "../../../../shared/client/client.ts";
import { openSession } from "../../../../shared/client/connection/session.ts";
import { LONG } from "../../../support/long.ts";
import { PATIENT } from "../../../support/patient.ts";
import { FakeServer, type Script } from "../fake-server.ts";

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

const textOf = async (key: string): Promise<string | undefined> => (await kv.get(key))?.text();

test("increments apply exactly if every sum is within its bounds", async () => {
  const small = fc.oneof(fc.integer({ min: -3, max: 3 }), fc.bigInt(-3n, 3n));
  const bounds = fc
    .record(
      { min: fc.oneof(small, fc.constant(-Infinity)), max: fc.oneof(small, fc.constant(Infinity)) },
      { requiredKeys: [] },
    )
    .filter(({ min = -Infinity, max = Infinity }) => min <= max);
  const step = fc.record({ key: fc.constantFrom("a", "b"), by: small, bounds });
  const isWithin = (sum: number, { min = -Infinity, max = Infinity }: Bounds): boolean => sum >= min && sum <= max;
  let run = 0;
  const property = fc.asyncProperty(fc.array(fc.array(step, { minLength: 1, maxLength: 3 })), async (groups) => {
    const client = kv.prefix(`random:${run++}:`);
    let model: Partial<Record<string, number>> = {};
    for (const steps of groups) {
      const next = { ...model };
      let refusal: { key: string; value: string } | undefined;
      for (const { key, by, bounds: range } of steps) {
        const value = next[key] ?? 0;
        next[key] = value + Number(by);
        if (!isWithin(value + Number(by), range)) refusal ??= { key, value: String(value) };
      }
      const [first] = steps;
      if (first && steps.length === 1) {
        const { applied } = await client.increment(first.key, first.by as number, first.bounds);
        expect(applied).toBe(refusal === undefined);
      } else {
        const atomic = client.atomic();
        for (const { key, by, bounds: range } of steps) atomic.increment(key, by, range);
        const { error } = await attempt(atomic.commit());
        expect({ error }).toMatchObject({ error: refusal && { code: "OUT_OF_BOUNDS", details: refusal } });
      }
      if (refusal === undefined) model = next;
      for (const key of ["a", "b"]) expect((await client.get(key))?.text()).toBe(model[key]?.toString());
    }
  });
  await fc.assert(property, { numRuns: LONG ? 75 : 15 });
});

test("concurrent orders sell exactly the stock, and a refused one stores nothing", async () => {
  await kv.put("stock:tea", "10");
  const results = await Promise.all(
    Array.from({ length: 40 }, (_, order) =>
      attempt(kv.atomic().put(`orders~${order}`, "tea").increment("stock:tea", -1, { min: 0 }).commit()),
    ),
  );
  expect(results.filter(({ ok }) => ok)).toHaveLength(10);
  expect([await textOf("stock:tea"), await kv.count({ prefix: "orders~" })]).toEqual(["0", { count: 10 }]);
  expect(results.find(({ ok }) => !ok)?.error).toMatchObject({
    code: "OUT_OF_BOUNDS",
    outcome: "failed",
    retryable: false,
    message: '"stock:tea" is 0, so adding -1 would end below 0; nothing was changed',
  });
});

test("a transaction runs again after a conflict, but not after a bound that does not hold", async () => {
  let runs = 0;
  const order = kv.transaction(async (tx) => {
    await tx.get("price");
    if (++runs === 1) await kv.outside(() => kv.put("price", "3"));
    tx.increment("seats", 3, { max: 2 });
  });
  await expect(order).rejects.toMatchObject({ code: "OUT_OF_BOUNDS", message: expect.stringContaining("above 2") });
  expect([runs, await textOf("seats")]).toEqual([2, undefined]);
});

test("bounds work with an application's token, and the error hides its prefix", async () => {
  await using session = await openSession(cluster.addresses[0] ?? "", PATIENT);
  const { token } = await session.call({ op: "addapp", app: "shop" });
  const shop = await cluster.connect({ ...PATIENT, token });
  expect(await shop.increment("stock", -1, { min: 0 })).toMatchObject({ value: 0, applied: false });
  const { error } = await attempt(shop.atomic().increment("stock", -1, { min: 0 }).commit());
  expect(error).toMatchObject({ message: expect.stringMatching(/^"stock" is 0/), details: { key: "stock" } });
});

test("a counter that leaves the safe integers is not mistaken for one at its min", async () => {
  await kv.put("deep", String(Number.MIN_SAFE_INTEGER));
  await expect(kv.increment("deep", -1, { min: -(2n ** 60n) })).rejects.toMatchObject({ code: "NOT_A_NUMBER" });
  expect(await kv.increment("deep", -1, { min: Number.MIN_SAFE_INTEGER })).toMatchObject({ applied: false });
  expect(await kv.increment("deep", -1n, { min: -(2n ** 60n) })).toMatchObject({ applied: true });
});

test.for<Bounds>([{ min: 0.5 }, { max: NaN }, { min: Infinity }, { min: null as never }, { min: 2, max: 1n }])(
  "the bounds %o are refused before anything is sent",
  async (bounds) => {
    const refusal = { code: "BAD_REQUEST", message: expect.stringContaining("nothing was sent") };
    await expect(kv.increment("bad", 1, bounds)).rejects.toMatchObject(refusal);
    expect(() => kv.atomic().increment("bad", 1, bounds)).toThrow(expect.objectContaining(refusal));
  },
);

test.for<[string, (changes: Atomic | Transaction) => unknown]>([
  ["has no option ifVerison", (changes) => changes.delete("kept", { ifVerison: "1.1" } as never)],
  ["has no option previous", (changes) => changes.delete("kept", { previous: true } as never)],
  ["must be an object, not string", (changes) => changes.delete("kept", "1.1" as never)],
  ["has no option maximum", (changes) => changes.increment("kept", 1, { maximum: 1 } as never)],
  ["must be an object, not number", (changes) => changes.increment("kept", 1, 1 as never)],
])("a delete or an increment in a transaction refuses other options: %s", async ([message, change]) => {
  await kv.put("kept", "1");
  expect(() => change(kv.atomic())).toThrow(message);
  await expect(kv.transaction(change)).rejects.toThrow(message);
  expect((await kv.get("kept"))?.text()).toBe("1");
});

async function withLeader(script: Script): Promise<{ server: FakeServer; client: KvClient }> {
  const server = await FakeServer.start(script);
  const client = await connect(server.address, PATIENT);
  onTestFinished(() => client.close().then(() => server.stop()));
  return { server, client };
}

test("a bound that refuses a retry settles the outcome of the first attempt", async () => {
  const { client } = await withLeader(({ message, cut, refuse }) =>
    message["firstEpoch"] === undefined ? cut() : refuse("OUT_OF_BOUNDS"),
  );
  const order = client.atomic().increment("stock", -1, { min: 0 }).commit();
  await expect(order).rejects.toMatchObject({ code: "OUT_OF_BOUNDS", outcome: "failed" });
});
