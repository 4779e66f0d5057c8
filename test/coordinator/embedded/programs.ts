// Random programs of reads and writes, whose answers do not depend on timing.
//
// Calls that name their keys keep their order without an `await` (C3), so a program may leave them
// running. Before any other call it waits for the running writes.
import { crc32 } from "node:zlib";
import fc from "fast-check";
import type { Entry, KvClient, KvError } from "../../../shared/client/client.ts";
import { KEY_BYTES_MAX, VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { until } from "../../support/polling.ts";

const KIB = 1024;

function mostly<Usual, Rare>(usual: fc.Arbitrary<Usual>, rare: fc.Arbitrary<Rare>): fc.Arbitrary<Usual | Rare> {
  return fc.oneof({ weight: 9, arbitrary: usual }, { weight: 1, arbitrary: rare });
}

const partition = mostly(fc.constant("p~"), fc.constantFrom("q~", "plain"));
/** Some sort differently in UTF-8 and in UTF-16. */
const sortKey = fc.constantFrom("", "1", "10", "2", '"\n', "語", "\uffff", "😀");
const key = mostly(
  fc.tuple(partition, sortKey).map((parts) => parts.join("")),
  fc.constantFrom("other", "q~", "", "\ud800", "k".repeat(KEY_BYTES_MAX)),
);
/** A number is the length of a text, near a threshold. */
const value = mostly(
  fc.constantFrom("", "7", 'say "語"', new Uint8Array([0, 255])),
  fc.constantFrom(16 * KIB - 1, 16 * KIB, 33 * KIB, 64 * KIB, 257 * KIB, VALUE_BYTES_MAX_DEFAULT + 1),
);
const lifetime = fc.constantFrom<object>(
  {},
  {},
  { ttlMs: 1e9 },
  { expiresAt: new Date(4e12) },
  { expiresAt: new Date(1e12) },
);
const condition = fc.constantFrom<object>(
  {},
  {},
  {},
  { ifAbsent: true },
  { ifValue: "7" },
  { previous: true },
  { keepTtl: true },
);
const odd = mostly(
  fc.constant({}),
  fc.constantFrom<object>(
    { values: 1 },
    { reverse: null },
    { cursor: "?" },
    { timeoutMs: 0 },
    { signal: AbortSignal.abort() },
  ),
);
const range = fc.record({ prefix: partition, from: sortKey, to: sortKey }, { requiredKeys: ["prefix"] });
const paging = fc.record(
  { reverse: fc.boolean(), values: fc.boolean(), pageKeys: fc.constantFrom(3, 32, 33, 1_000) },
  { requiredKeys: [] },
);
const amount = fc.constantFrom(1, 5, 32, 70, 129, 300);
const change = fc.record({ kind: fc.constantFrom("put", "put", "delete", "increment", "check"), key, value, lifetime });

function valueOf(drawn: string | number | Uint8Array): string | Uint8Array {
  return typeof drawn === "number" ? "v".repeat(drawn) : drawn;
}

function keysOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, number) => prefix + number);
}

interface Call {
  /** `by key`: it is ordered by its keys. `range`: it only reads. `alone`: nothing else may run. */
  readonly order: "by key" | "range" | "alone";
  readonly run: (kv: KvClient) => Promise<unknown>;
  toString(): string;
}

function call<Drawn extends unknown[]>(
  name: string,
  order: Call["order"],
  parts: { [Place in keyof Drawn]: fc.Arbitrary<Drawn[Place]> },
  run: (kv: KvClient, drawn: Drawn) => Promise<unknown>,
): fc.Arbitrary<Call> {
  return fc.tuple<Drawn>(...parts).map((drawn) => ({
    order,
    run: async (kv) => await run(kv, drawn),
    toString: () => `${name} ${fc.stringify(drawn)}`,
  }));
}

/** The order of an unsorted scan depends on the cluster's seed. */
async function scanned(kv: KvClient, options: { readonly prefix: string }, limit?: number): Promise<unknown[]> {
  const isSorted = options.prefix !== "plain";
  const items: string[] = [];
  for await (const item of kv.scan({ ...options, limit: isSorted ? limit : undefined })) items.push(textOf(item));
  return isSorted ? items : items.sort();
}

const anyCall = fc.oneof(
  call("put", "by key", [key, value, lifetime, condition], (kv, [name, drawn, life, given]) =>
    kv.put(name, valueOf(drawn), { ...life, ...given }),
  ),
  call("delete", "by key", [key, condition], (kv, [name, given]) => kv.delete(name, given)),
  call("expire", "by key", [key, lifetime], (kv, [name, life]) =>
    kv.expire(name, "expiresAt" in life ? { expiresAt: life.expiresAt as Date } : { ttlMs: null, ...life }),
  ),
  call("increment", "by key", [key, fc.nat(5)], (kv, [name, by]) => kv.increment(name, by, { max: 10 })),
  call("append", "by key", [key, value], (kv, [name, drawn]) => kv.append(name, valueOf(drawn))),
  call("get", "by key", [key, odd], (kv, [name, options]) => kv.get(name, options)),
  call("getMany", "by key", [fc.array(key), amount, odd], (kv, [names, count, options]) =>
    kv.getMany([...names, ...keysOf("p~", count)], options),
  ),
  call("putMany", "by key", [partition, amount, lifetime], (kv, [prefix, count, life]) =>
    kv.putMany(
      keysOf(prefix, count).map((name) => [name, name] as const),
      life,
    ),
  ),
  call("deleteMany", "by key", [partition, amount], (kv, [prefix, count]) => kv.deleteMany(keysOf(prefix, count))),
  call("atomic", "by key", [fc.array(change, { maxLength: 4 })], (kv, [changes]) => {
    const atomic = kv.atomic();
    for (const each of changes) {
      if (each.kind === "put") atomic.put(each.key, valueOf(each.value), each.lifetime);
      else if (each.kind === "check") atomic.check(each.key, null);
      else if (each.kind === "delete") atomic.delete(each.key);
      else atomic.increment(each.key);
    }
    return atomic.commit();
  }),
  call(
    "scan",
    "range",
    [range, paging, odd, fc.option(amount, { nil: undefined })],
    (kv, [bounds, pages, options, limit]) => scanned(kv, { ...bounds, ...pages, ...options }, limit),
  ),
  call("count", "range", [range, odd], (kv, [bounds, options]) => kv.count({ ...bounds, ...options })),
  call("all pages and the count of a prefix client", "range", [paging], async (kv, [options]) => {
    const list = kv.prefix("p~");
    const pages = [await list.scanPage(options)];
    while (pages.at(-1)?.cursor !== undefined)
      pages.push(await list.scanPage({ ...options, cursor: pages.at(-1)?.cursor }));
    return [
      pages.flatMap<string | Entry>((page) => (options.values ? page.entries : page.keys)),
      await list.count({ prefix: "" }),
    ];
  }),
  call("move in a transaction", "alone", [key, key], (kv, [from, to]) =>
    kv.transaction(async (tx) => {
      const entry = await tx.get(from);
      tx.delete(from);
      tx.put(to, entry?.bytes ?? "none");
      return entry;
    }),
  ),
  call("put twice with a scanned version", "alone", [value], async (kv, [drawn]) => {
    const { value: entry } = await kv.scan({ prefix: "p~", values: true }).next();
    return (
      entry &&
      (await Promise.allSettled([1, 2].map(() => kv.put(entry.key, valueOf(drawn), { ifVersion: entry.version }))))
    );
  }),
  call("let expire", "alone", [key], async (kv, [name]) => {
    // A get of the key itself would delete it.
    for (const brief of [name, "clock"]) await kv.put(brief, "brief", { ttlMs: 1 });
    await until("the expiry", async () => (await kv.get("clock")) === null);
  }),
  call("deletePrefix", "alone", [partition, sortKey], (kv, parts) => kv.deletePrefix(parts.join(""))),
);

interface Step {
  readonly call: Call;
  readonly isAwaited: boolean;
}

export const programs: fc.Arbitrary<Step[]> = fc.array(fc.record({ call: anyCall, isAwaited: fc.boolean() }), {
  maxLength: 60,
  size: "max",
});

/** @returns each call with its answer, and then what the partition has in the end */
export async function answersOf(kv: KvClient, program: readonly Step[]): Promise<unknown[]> {
  const answers: Promise<string>[] = [];
  for (const [place, { call: next, isAwaited }] of program.entries()) {
    if (next.order === "alone" || next.order !== program[place - 1]?.call.order) await Promise.all(answers);
    answers.push(
      next
        .run(kv)
        .then(textOf, textOf)
        .then((text) => `${next.toString()}: ${text}`),
    );
    if (isAwaited) await answers.at(-1);
  }
  const whole = { prefix: "p~", values: true };
  return [...(await Promise.all(answers)), await scanned(kv, whole)];
}

/** Without versions and times, and with a checksum in place of a long text. */
function textOf(answer: unknown): string {
  return JSON.stringify(answer ?? null, (name, field: unknown) => {
    if (["version", "ttlMs", "expiresAt"].includes(name)) return typeof field;
    if (field instanceof Error)
      return [(field as KvError).code, (field as KvError).outcome, field.message.replaceAll(/\d+\.\d+/g, "version")];
    return field instanceof Uint8Array || (typeof field === "string" && field.length > KIB) ? crc32(field) : field;
  });
}
