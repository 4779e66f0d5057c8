// MGET, MSET, DEL and transactions that only read, beside a writer at another port.
// ../concurrent.slow.test.ts has their generator.
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { CLIENT_INTERNALS, type ClientInternals } from "../../../../shared/client/requests/client-internals.ts";
import { addApp, operatorOf } from "../apps/shared-port.ts";
import { startTwoPorts, type TwoPorts } from "../servers.ts";
import { ask, request, talk, type Value } from "../talk.ts";

const MIB = 1024 * 1024;

let servers: TwoPorts;
beforeAll(async () => void (servers = await startTwoPorts()));
afterAll(() => servers[Symbol.asyncDispose]());

const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`);
const send = async (port: 0 | 1, ...words: readonly string[]): Promise<Value | undefined> =>
  (await talk(servers.ports[port], request(...words)))[0];
const mset = (keys: readonly string[], value: string) => send(1, "MSET", ...keys.flatMap((key) => [key, value]));

/** Delays each operation of the first port's client. @param before Gets the results of the earlier ones. */
function intercept(before: (op: string, earlier: readonly Promise<unknown>[]) => Promise<unknown> | undefined): void {
  const { runner } = CLIENT_INTERNALS.get(servers.kv) as ClientInternals;
  const run = runner.run.bind(runner);
  const results: Promise<unknown>[] = [];
  const spy = vi.spyOn(runner, "run").mockImplementation((...args) => {
    const result = Promise.resolve(before(args[0].op, results)).then(() => run(...args));
    results.push(result);
    return result;
  });
  onTestFinished(() => spy.mockRestore());
}

test("a read-only token reads one state of 100 counters that change all the time", async () => {
  await using operator = await operatorOf(servers.cluster);
  const writer = await addApp(operator, "counters");
  const { token: reader } = await operator.call({ op: "addtoken", app: "counters", readOnly: true });
  const keys = names("n", 100);
  let isReading = true;
  const count = async (): Promise<void> => {
    await using kv = await servers.cluster.connect({ token: writer });
    const increment = () => keys.reduce((all, key) => all.increment(key), kv.atomic()).commit();
    for (await increment(); isReading;) await increment();
  };
  const script = "return(redis.call('mget',unpack(KEYS)))";
  const reads = [
    [`MGET ${keys.join(" ")}`],
    ["MULTI", ...keys.slice(0, 10).map((key) => `GET ${key}`), "EXEC"],
    [`EVAL_RO ${script} 100 ${keys.join(" ")}`],
  ];
  const read = async (lines: readonly string[]): Promise<void> => {
    for (const seen = new Set<Value | undefined>(); seen.size < 5;) {
      const values = (await ask(servers.ports[0], `AUTH ${reader}`, ...lines)).at(-1) as readonly Value[];
      expect(values).toEqual(Array.from(values, () => values[0]));
      seen.add(values[0]);
    }
  };
  await Promise.all([count(), Promise.all(reads.map(read)).finally(() => (isReading = false))]);
});

test("quiet keys need no snapshot, also if some are absent or were deleted", async () => {
  await mset(["quiet", "deleted"], "1");
  await send(1, "DEL", "deleted");
  const asked: string[] = [];
  intercept((op) => void asked.push(op));
  expect(await send(0, "MGET", "quiet", "deleted", "never", "quiet")).toEqual(["1", null, null, "1"]);
  expect(asked).toEqual(Array.from({ length: 6 }, () => "get"));
});

test("many small values are read twice, and a few large ones go to the leader", async () => {
  const [small, large] = [names("small", 100), names("large", 2)];
  await Promise.all([mset(small, "x".repeat(1_000)), mset(large, "x".repeat(10_000))]);
  let snapshots = 0;
  intercept((op) => void (snapshots += Number(op === "snapshot")));
  expect([await send(0, "EXISTS", ...small), snapshots]).toEqual([100, 0]);
  expect([await send(0, "EXISTS", ...large), snapshots]).toEqual([2, 1]);
});

test("Q7: MGET notices a key that was created and deleted between its two reads", async () => {
  intercept((_op, earlier) => {
    if (earlier.length === 1) return earlier[0]?.then(() => mset(["brief", "other"], "1"));
    if (earlier.length !== 2) return undefined;
    // The second read of `other` begins in this same step, and ends first.
    return Promise.resolve()
      .then(() => earlier[3])
      .then(() => send(1, "DEL", "brief", "other"));
  });
  expect(await send(0, "MGET", "brief", "other")).toEqual([null, null]);
});

test("MGET reads in groups if more values keep changing than a transaction holds", async () => {
  const [first, second] = [names("first", 2), names("second", 2)];
  let round = 0;
  const change = async (): Promise<void> => {
    const value = String(++round).padEnd(MIB, ".");
    for (const pair of [first, second]) await mset(pair, value);
  };
  await change();
  intercept((op, earlier) => {
    // The first key is answered last.
    if (earlier.length === 0) return Promise.resolve().then(() => Promise.all(earlier.slice(1)));
    return op === "snapshot" ? change() : undefined;
  });
  const values = (await send(0, "MGET", ...first, ...second)) as readonly string[];
  expect(values.map((value) => Number.parseInt(value, 10))).toEqual([round - 1, round - 1, round, round]);
});

test("MGET and EXISTS take more keys than a transaction can check", async () => {
  const keys = names("many", 2_001);
  await mset(["many0", "many1000", "many2000"], "1");
  expect(await send(0, "MGET", ...keys)).toEqual(keys.map((_key, at) => (at % 1_000 === 0 ? "1" : null)));
  expect(await send(0, "EXISTS", ...keys)).toBe(3);
});

test("DEL does not conflict with a writer that changes its values", async () => {
  await mset(["hot", "cold"], "1");
  let commits = 0;
  intercept((op) => (op === "atomic" ? send(1, "SET", "hot", String(++commits)) : undefined));
  expect(await send(0, "DEL", "hot", "cold", "none", "hot")).toBe(2);
  expect([commits, await send(1, "EXISTS", "hot", "cold")]).toEqual([1, 0]);
});

test("MSET and DEL are one commit up to 512 keys. Beyond, MSET is refused, and DEL works in steps", async () => {
  const keys = names("wide", 513);
  expect(await mset(keys, "1")).toMatch(/^-TOO_LARGE MSET takes at most 512 keys; nothing was done. Split it/);
  expect(await mset(keys.slice(0, 3), "x".repeat(MIB))).toMatch(/^-TOO_LARGE .* 2304 KiB .*. Split it/);
  expect(await send(0, "EXISTS", ...keys)).toBe(0);
  const writes: string[] = [];
  intercept((op) => void (op !== "get" && writes.push(op)));
  expect(await mset(keys.slice(1), "1")).toBe("+OK");
  expect([await send(0, "DEL", ...keys.slice(1)), writes]).toEqual([512, ["atomic"]]);
  await mset(keys.slice(-3), "1");
  expect(await send(0, "UNLINK", ...keys)).toBe(3);
});

test("at level one, DEL is no commit, after which its client would still read the keys", async () => {
  await mset(["gone0", "gone1"], "1");
  const writes: string[] = [];
  intercept((op) => void (op !== "get" && writes.push(op)));
  expect((await ask(servers.ports[0], "AUTH one any", "DEL gone0 gone1")).at(-1)).toBe(2);
  expect(writes).toEqual(["delete", "delete"]);
});

test("a command that ends after its first key still follows the earlier writes of its others", async () => {
  intercept((_op, earlier) => (earlier.length === 1 ? earlier[0]?.then(() => mset(["from", "to"], "1")) : undefined));
  expect(await send(0, "RENAMENX", "from", "to")).toBe(0);
});
