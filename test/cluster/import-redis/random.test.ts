// Imports random keyspaces from redis-server, and reads them through the Redis port. Each key must
// either be equal there, or have been named. SEED chooses the keyspaces.
import { execFile } from "node:child_process";
import { isUtf8 } from "node:buffer";
import fs from "node:fs";
import { promisify } from "node:util";
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../../clients/packages.ts";
import { codeBlocks } from "../../docs/markdown.ts";
import { LONG } from "../../support/long.ts";
import { SEED } from "../../support/seed.ts";
import { type Command, contentOf, differences, HAS_REDIS, idOf, send, startRedis, startTarget } from "./setup.ts";

const RUNS = LONG ? 15 : 6;
const VALUE_BYTES = 16 * 1024;
const DATABASES = [0, 1, 15];
const YEAR_MS = 365 * 86_400_000;
/** Cluster time may differ from this machine's clock. */
const CLOCK_SLACK_MS = 10_000;

const utf8 = (text: string): string => Buffer.from(text).toString("latin1");
const bytes = fc.uint8Array({ maxLength: 8 }).map((array) => Buffer.from(array).toString("latin1"));
const near = (limit: number) => fc.integer({ min: limit - 7, max: limit + 1 });
const text = fc.oneof(
  bytes,
  fc.string({ unit: "binary", maxLength: 6 }).map(utf8),
  fc.constantFrom("", "7", "-1", "007", "__proto__", '"\\', "\r\n", "\0", "\x1b[2J", "\xed\xb2\x80", "\xef\xbb\xbfa"),
  fc.constantFrom('\x01list ["a"]', '\x01zset {"a":1}', "\x01"),
);
const large = fc
  .tuple(
    fc.constantFrom("x", '"', "\0", "\xff", utf8("語")),
    fc.constantFrom(1, 2, 6).chain((n) => near((VALUE_BYTES / n) | 0)),
  )
  .map(([unit, length]) => unit.repeat(length).slice(0, length));
const member = fc.oneof({ arbitrary: text, weight: 15 }, { arbitrary: large, weight: 1 });
/** The counts are near those at which Redis changes its encoding, and the import its page. */
const members = fc.oneof(
  { arbitrary: fc.array(member, { minLength: 1, maxLength: 6 }), weight: 3 },
  fc
    .tuple(fc.constantFrom(127, 128, 129, 513, 1_500, 6_000), fc.constantFrom("", "m"))
    .map(([count, start]) => Array.from({ length: count }, (_, at) => `${start}${at}`)),
);
const score = fc.oneof(
  fc.constantFrom("inf", "-inf", "0.1"),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map(String),
);
const write = fc.oneof(
  fc.oneof(text, large).map((value) => ["SET", value]),
  fc.tuple(members, text).map(([fields, value]) => ["HSET", ...fields.flatMap((field) => [field, value])]),
  members.map((items) => ["SADD", ...items]),
  fc
    .tuple(members, score)
    .map(([items, first]) => ["ZADD", ...items.flatMap((item, at) => [at % 2 ? `${at / 7}` : first, item])]),
  members.map((items) => ["RPUSH", ...items]),
  fc.constant(["XADD", "*", "field", "value"]),
);
const key = fc.oneof(
  { arbitrary: fc.string({ minLength: 1, maxLength: 6 }), weight: 6 },
  text,
  near(1024).map((length) => "k".repeat(length)),
  fc.constantFrom("~db1:a", "~db16:a", `~lua:${"a".repeat(40)}`),
);
const keyspace = fc.uniqueArray(
  fc.record({
    database: fc.constantFrom(0, 0, 0, ...DATABASES, 16),
    key,
    write,
    ttlMs: fc.constantFrom(0, 0, 0, 86_400_000, 9 * YEAR_MS, 11 * YEAR_MS, 9_000 * YEAR_MS),
  }),
  { maxLength: 60, size: "max", selector: (entry) => idOf(entry.database, entry.key) },
);
type Keyspace = typeof keyspace extends fc.Arbitrary<infer Entries> ? Entries : never;

function commandsOf({ database, key, write: [name = "", ...args], ttlMs }: Keyspace[number]): Command[] {
  return [["SELECT", database], [name, key, ...args], ...(ttlMs === 0 ? [] : [["PEXPIRE", key, ttlMs]])];
}

interface Report {
  readonly keys: number;
  readonly skippedKeys: readonly { database: number; key: string | { base64: string } }[];
}

function namedIn({ skippedKeys }: Report): string[] {
  const binary = (name: Report["skippedKeys"][number]["key"]): string =>
    typeof name === "string" ? utf8(name) : Buffer.from(name.base64, "base64").toString("latin1");
  return skippedKeys.map(({ database, key }) => idOf(database, binary(key))).toSorted();
}

describe.skipIf(!HAS_REDIS)(`random keyspaces of seed ${SEED}`, () => {
  test("every key is either copied exactly, or named because the port refuses it", async () => {
    await using redis = await startRedis(
      "--databases",
      "17",
      "--user",
      "plain",
      "on",
      ">p",
      "~*",
      "+@read",
      "+select",
      "+info",
      "-memory",
    );
    await using target = await startTarget(VALUE_BYTES);
    const property = fc.asyncProperty(keyspace, fc.boolean(), async (entries, hasMemory) => {
      await Promise.all([send(target, ["FLUSHALL"]), send(redis, ["FLUSHALL"], ...entries.flatMap(commandsOf))]);
      const url = hasMemory ? redis.url : redis.url.replace("//", "//plain:p@");
      const source = await contentOf(redis, [...DATABASES, 16]);

      const dry = await target.run(url, "--dry-run", "--json");
      const named = namedIn(JSON.parse(dry.output) as Report);
      expect(dry.status).toBe(named.length === 0 ? 0 : 2);
      if (named.length > 0) expect((await target.run(url)).status).toBe(2);
      expect((await contentOf(target, DATABASES)).size).toBe(0);

      const startedAt = performance.now();
      const real = await target.run(url, "--skip-unsupported", "--json");
      const slackMs = performance.now() - startedAt + CLOCK_SLACK_MS;
      const report = JSON.parse(real.output) as Report;
      expect([real.status, namedIn(report), report.keys]).toEqual([0, named, source.size - named.length]);
      const copied = await contentOf(target, DATABASES);
      expect(differences(source, copied, slackMs).toSorted()).toEqual(named);
      expect(named.filter((id) => copied.has(id))).toEqual([]);

      // No key is skipped that a client could have stored.
      for (const entry of entries.filter(({ database, key }) => named.includes(idOf(database, key)))) {
        if (entry.ttlMs > 8_000 * YEAR_MS) continue;
        const replies = await send(target, ...commandsOf(entry));
        expect(replies).toContainEqual(expect.stringMatching(/^-/));
      }
    });
    await fc.assert(property, { numRuns: RUNS, includeErrorInReport: true });
  });

  test("the port of another cluster is a source, and the script in the manual copies back to Redis", async ({
    skip,
  }) => {
    if (!HAS_PACKAGES) skip("test/clients/install brings ioredis");
    await using redis = await startRedis();
    await using back = await startRedis();
    await using first = await startTarget();
    await using second = await startTarget();
    const entries = fc.sample(keyspace, { numRuns: LONG ? 4 : 2 }).flat();
    const fitting = entries.filter(({ database, key }) => database < 16 && isUtf8(Buffer.from(key, "latin1")));
    await send(redis, ...fitting.flatMap(commandsOf));
    const startedAt = performance.now();
    expect((await first.run(redis.url, "--skip-unsupported")).status).toBe(0);
    expect((await second.run(first.url)).status).toBe(0);

    const page = fs.readFileSync(new URL("../../../docs/reference/redis.md", import.meta.url), "utf8");
    const script = codeBlocks({ path: "", text: page }).find(({ language }) => language === "js")?.text ?? "";
    const env = { NODE_PATH: PACKAGES, FROM: second.url, TO: back.url };
    await promisify(execFile)(process.execPath, ["-e", script], { env });

    const slackMs = performance.now() - startedAt + CLOCK_SLACK_MS;
    const expected = await contentOf(first, DATABASES);
    expect(new Set(Array.from(expected.values(), ({ type }) => type)).size).toBe(5);
    expect(differences(expected, await contentOf(back, DATABASES), slackMs)).toEqual([]);
  });
});
