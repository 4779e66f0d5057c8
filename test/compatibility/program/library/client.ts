// `connect`, the other exports of the client library, and the methods that read and write keys.
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { inspect } from "node:util";
import type { CommitOptions, Entry, KvClient, StandardSchema } from "../../../../shared/client/client.ts";
import {
  all,
  ask,
  askOdd,
  askOddOptions,
  FAR_FUTURE,
  NON_ASCII,
  outcomeOf,
  PATIENCE_MS,
  readingAfterFailures,
  TTL_MS,
} from "../answers.ts";
import type { Cluster } from "../servers/cluster.ts";
import type { Library } from "./tracking.ts";

export const BYTES = Uint8Array.of(0, 255, 128);
export const NUMBER: StandardSchema<unknown, number> = {
  "~standard": {
    version: 1,
    validate: (value) => (typeof value === "number" ? { value } : { issues: [{ message: "no number" }] }),
  },
};
/** Ordinary values for the two options that almost every call takes. */
export const TIME_LIMITS: CommitOptions = { timeoutMs: PATIENCE_MS, signal: new AbortController().signal };
const COMMON = "consistency timeoutMs signal";

/** A key as a later reader finds it. */
export async function stored(kv: KvClient, key: string): Promise<unknown> {
  const entry = await kv.get(key);
  return entry && { ...JSON.parse(JSON.stringify(entry)), ttlMs: entry.ttlMs };
}

/** @param keysOf What a call may write. Default: its key, and the stream of that name. */
export function checkingFailures(
  kv: KvClient,
  asks: (kv: KvClient) => Promise<void>,
  keysOf = (key: string): string[] => [key, `${key}~head`],
): Promise<void> {
  const read = (name: string): Promise<unknown> =>
    Promise.all(keysOf(name).map(async (key) => (await kv.get(key))?.toJSON()));
  return readingAfterFailures(read, () => asks(kv));
}

export async function useClient(cluster: Cluster, library: Library): Promise<KvClient> {
  const root = await library["."].connect(cluster.address, { token: cluster.token, timeoutMs: PATIENCE_MS });
  await useConnect(cluster, library);
  await useHelpers(root.prefix("helpers:"), library);
  await checkingFailures(root.prefix("writes:"), useWrites);
  await useReads(root.prefix("reads:"));
  await useScans(root.prefix("scans:"));
  await useLimits(root.prefix("limits:"));
  await ask("count", () => root.count());
  return root;
}

async function useConnect({ address, token, readToken }: Cluster, library: Library): Promise<void> {
  const { connect, KvClient } = library["."];
  const visit = async (connecting: Promise<KvClient>): Promise<unknown> => {
    const kv = await connecting;
    const seen = [kv instanceof KvClient, kv.isReachable, await outcomeOf(() => kv.put("visit", "1"))];
    await kv[Symbol.asyncDispose]();
    await kv.close();
    return [...seen, await outcomeOf(() => kv.get("visit")), await outcomeOf(() => kv.watch())];
  };
  const options = { ...TIME_LIMITS, token };
  await ask("connect", () => visit(connect([address], { ...options, consistency: "all", name: "shop" })));
  await ask("connect to a list as text", () => visit(connect(`${address},${address}`, options)));
  await ask("connect with a read-only token", () => visit(connect(address, { ...options, token: readToken })));
  await ask("connect with connectTimeoutMs", () => visit(connect(address, { ...options, connectTimeoutMs: Infinity })));
  await ask("connect with a wrong token", () => visit(connect(address, { token: `not-${token}` })));
  await ask("connect, aborted", () => visit(connect(address, { ...options, signal: AbortSignal.abort() })));
  await ask("connect to no address", () => visit(connect([], options)));
  await ask("connect to a port that is none", () => visit(connect("127.0.0.1:port", options)));
  for (const option of ["consistency", "name", "signal", "tls", "unknown"])
    await askOdd(`connect with ${option}`, async (odd) =>
      (await connect(address, { ...options, [option]: odd })).close(),
    );
}

async function useHelpers(kv: KvClient, library: Library): Promise<void> {
  const { attempt, key, KvError } = library["."];
  const parts = key`orders:${"a~b:c"}~${-1.5}:${7n}:${FAR_FUTURE}`;
  await ask("key", () => parts);
  await ask("key.parse", () => key.parse`orders:${String}~${Number}:${BigInt}:${Date}`(parts));
  await askOdd("key", (odd) => key`k:${odd}`);
  await askOdd("key.parse", (odd) => key.parse`k:${Number}`(odd));
  await ask("attempt", () => attempt(kv.put("once", "1", { ifAbsent: true })));
  await ask("attempt, too late", () => attempt(kv.put("once", "2", { ifAbsent: true })));
  await ask("attempt of a mistake", () => attempt(kv.put("", "2")));
  await ask("KvError", async () => {
    const error: unknown = await kv.increment("once", 1, { min: 9, max: 1 }).catch((thrown: unknown) => thrown);
    const made = new KvError("TIMEOUT", "late");
    return [error instanceof KvError, error instanceof Error, made, made.retryable, made.outcome];
  });
  await ask("tracing", async () => {
    const traces: unknown[] = [];
    const listener = (trace: unknown): void => void traces.push(trace);
    subscribe("tracing:holdfast:operation:asyncEnd", listener);
    await kv.get("once");
    unsubscribe("tracing:holdfast:operation:asyncEnd", listener);
    return traces;
  });
  await askOdd("prefix", (odd) => kv.prefix(odd).get("k"));
}

async function useWrites(kv: KvClient): Promise<void> {
  /** The result of a write to a key that has the value 5, and what is stored afterwards. */
  const after = async (key: string, write: (version: string) => unknown): Promise<unknown> => {
    const { version } = await kv.put(key, "5", { expiresAt: FAR_FUTURE });
    return { result: await outcomeOf(() => write(version)), stored: await stored(kv, key) };
  };
  const writes = {
    put: (key: string, options?: never) => kv.put(key, "6", options),
    putJson: (key: string, options?: never) => kv.putJson(key, { a: [1] }, options),
    delete: (key: string, options?: never) => kv.delete(key, options),
    expire: (key: string, options?: never) => kv.expire(key, options as never),
    increment: (key: string, options?: never) => kv.increment(key, 2, options),
    append: (key: string, options?: never) => kv.append(key, "0", options),
  };
  const expiry = [{ ttlMs: TTL_MS }, { expiresAt: FAR_FUTURE }, { expiresAt: new Date(1) }];
  const conditions = [{ ifValue: "5" }, { ifValue: BYTES }, { ifVersion: "1.99999" }, { previous: true }];
  const ordinary: Record<keyof typeof writes, object[]> = {
    put: [...expiry, ...conditions, { keepTtl: true }, { ifAbsent: true }, { ifPresent: true }],
    putJson: [{ ttlMs: TTL_MS }],
    delete: [...conditions, { found: false }],
    expire: [...expiry, { ttlMs: null }, { ttlMs: TTL_MS, previous: true }],
    increment: [{ ttlMs: TTL_MS }, { max: 6 }, { min: 8 }, { min: 0n, max: 7n }],
    append: [],
  };
  for (const [name, write] of Object.entries(writes)) {
    const own = ordinary[name as keyof typeof writes];
    for (const options of [undefined, { consistency: "all" }, { consistency: "one" }, ...own]) {
      const label = `${name} with ${inspect(options)}`;
      await ask(label, (key) => after(key, () => write(key, options as never)));
      await ask(`${label} of a missing key`, async (key) => [
        await write(key, options as never),
        await stored(kv, key),
      ]);
    }
    await ask(`${name}, aborted`, (key) => write(key, { signal: AbortSignal.abort() } as never));
    await askOdd(`${name} of a key`, (odd) => write(odd, (name === "expire" ? { ttlMs: null } : undefined) as never));
    const names = [...new Set([COMMON, ...own.flatMap(Object.keys)])].join(" ");
    if (name !== "putJson") await askOddOptions(name, names, (odd, key) => after(key, () => write(key, odd)));
  }
  await ask("put with its version", (key) => after(key, (ifVersion) => kv.put(key, "6", { ifVersion })));
  await ask("delete with its version", (key) => after(key, (ifVersion) => kv.delete(key, { ifVersion })));
  await ask("increment by default", (key) => after(key, () => kv.increment(key)));
  await ask("increment by a bigint", (key) => after(key, () => kv.increment(key, 2n ** 62n)));
  await ask("increment beyond 2^53", (key) => after(key, () => kv.increment(key, Number.MAX_SAFE_INTEGER)));
  await ask("increment of text", (key) => after(key, () => kv.put(key, "a").then(() => kv.increment(key))));
  await askOdd("put of a value", (odd, key) => after(key, () => kv.put(key, odd)));
  await askOdd("putJson of a value", (odd, key) => after(key, () => kv.putJson(key, odd)));
  await askOdd("putJson of a field", (odd, key) => after(key, () => kv.putJson(key, { odd })));
  await askOdd("append of a value", (odd, key) => after(key, () => kv.append(key, odd)));
  await askOdd("increment by", (odd, key) => after(key, () => kv.increment(key, odd)));
  for (const value of [new Map([[1, 2]]), 1n, FAR_FUTURE, BYTES, () => {}, [undefined]])
    await ask(`putJson of ${inspect(value)}`, (key) => after(key, () => kv.putJson(key, { value })));
}

async function useReads(kv: KvClient): Promise<void> {
  const forms = async (entry: Entry | null): Promise<unknown> =>
    entry && {
      entry,
      isText: entry.isText,
      bytes: entry.bytes,
      text: await outcomeOf(() => entry.text()),
      json: await outcomeOf(() => entry.json()),
      number: await outcomeOf(() => entry.json(NUMBER)),
      toJSON: entry.toJSON(),
      inspected: entry[inspect.custom](),
    };
  const values = { text: NON_ASCII, empty: "", number: "7", json: '{"a":null}', bytes: BYTES, surrogate: "\ud800" };
  await ask("putMany", () => kv.putMany(Object.entries(values), { ttlMs: TTL_MS, consistency: "all" }));
  for (const key of [...Object.keys(values), "missing"])
    await ask(`get of ${key}`, async () => forms(await kv.get(key)));
  for (const consistency of ["one", "quorum", "all"] as const)
    await ask(`get at ${consistency}`, async () => (await kv.get("text", { ...TIME_LIMITS, consistency }))?.text());
  await askOdd("get of a key", (odd) => kv.get(odd));
  await askOddOptions("get", COMMON, (odd) => kv.get("text", odd));
  await ask("getMany", () => kv.getMany(["text", "missing", ""], TIME_LIMITS));
  await ask("putMany of a Map", () => kv.putMany(new Map([["a", "1"]])));
  await ask("deleteMany", () => kv.deleteMany(["a", "missing", ""], { previous: true }));
  await ask("deletePrefix", () => kv.deletePrefix("js", TIME_LIMITS));
  for (const method of ["getMany", "putMany", "deleteMany"] as const) {
    await askOdd(`${method} of a list`, (odd) => kv[method](odd));
    await askOdd(`${method} of an item`, (odd) => kv[method]([odd]));
  }
}

async function useScans(kv: KvClient): Promise<void> {
  const prefix = "p~";
  await kv.putMany(["p~a", "p~b", "p~c", "p~é", "q"].map((key) => [key, key]));
  await ask("scan", async () => (await all(kv.scan())).sort());
  await ask("scan of a range", () => all(kv.scan({ prefix, from: "b", to: "d", pageKeys: 1, ...TIME_LIMITS })));
  await ask("scan in reverse", () => all(kv.scan({ prefix, reverse: true, limit: 2, values: true })));
  await ask("scan that is ended early", async () => {
    const scan = kv.scan({ prefix });
    return [await scan.next(), await scan.return(), await scan.next()];
  });
  await ask("scan that is ended with an error", async () => {
    const scan = kv.scan({ prefix });
    return [await scan.next(), await scan.throw(new RangeError("enough")).catch(String), await scan.next()];
  });
  await ask("scan in reverse of no partition", () => all(kv.scan({ reverse: true })));
  await ask("scanPage", async () => {
    const first = await kv.scanPage({ prefix, pageKeys: 3, values: true });
    return [first, await kv.scanPage({ prefix, cursor: first.cursor })];
  });
  await ask("count of a range", () => kv.count({ prefix, from: "b", to: "d", ...TIME_LIMITS }));
  const range = "from to timeoutMs signal unknown";
  for (const option of `${range} reverse limit pageKeys values`.split(" "))
    await askOdd(`scan with ${option}`, (odd) => all(kv.scan({ prefix, [option]: odd })));
  for (const option of range.split(" "))
    await askOdd(`count with ${option}`, (odd) => kv.count({ prefix, [option]: odd }));
  await askOdd("scanPage with cursor", (cursor) => kv.scanPage({ prefix, cursor }));
  await askOdd("scan with prefix", async (odd) => (await all(kv.scan({ prefix: odd }))).sort());
  await askOdd("scan with options", async (odd) => (await all(kv.scan(odd))).map(String).sort());
  await askOdd("count with prefix", (odd) => kv.count({ prefix: odd }));
}

/** A limit may rise, so only the largest sizes that work are asked, and some far beyond them. */
async function useLimits(kv: KvClient): Promise<void> {
  const keys = (count: number): string[] => Array.from({ length: count }, (_, index) => `k~${index}`);
  for (const bytes of [1_024 - "limits:".length, 100_000])
    await ask(`a key of ${bytes} bytes`, async () => void (await kv.put("k".repeat(bytes), "")));
  for (const bytes of [1_048_576, 100_000_000])
    await ask(`a value of ${bytes} bytes`, () => kv.put("large", new Uint8Array(bytes)));
  for (const count of [128, 10_000])
    await ask(`${count} changes`, () =>
      keys(count)
        .reduce((some, key) => some.delete(key), kv.atomic())
        .commit(),
    );
  for (const count of [1_000, 10_000])
    await ask(`${count} checks`, () =>
      keys(count)
        .reduce((some, key) => some.check(key, null), kv.atomic())
        .commit(),
    );
  await ask("a transaction of 2 MiB", () =>
    kv.atomic().put("a", "a".repeat(1_048_576)).put("b", "b".repeat(1_048_576)).commit(),
  );
}
