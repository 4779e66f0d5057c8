// What the port's log and metrics say about refused commands and large collections.
import { performance } from "node:perf_hooks";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { KvError } from "../../../shared/errors.ts";
import { LargeCollections } from "../../../coordinator/redis/large-collections.ts";
import { Warnings } from "../../../coordinator/redis/warnings.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { followFakeTime } from "../../support/fake-time.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { addApp, ADMIN, operatorOf, type Port, servePort } from "./apps/shared-port.ts";
import { memoryStore } from "./memory-store.ts";
import { ask } from "./talk.ts";

const LIMIT = 10_000;
let cluster: TestCluster;

beforeAll(async () => void (cluster = await startCluster({ valueBytesMax: LIMIT })));
afterAll(() => cluster.close());

/** The only member of a list that is stored in this many bytes. */
const filling = (bytes: number): string => "x".repeat(bytes - '\u0001list [""]'.length);

async function seriesOf({ server }: Port): Promise<string[]> {
  return (await server.metricsText("1")).match(/(?<=^kv_redis_collection_fill_ratio).*/gm) ?? [];
}

test("a collection is named from half of the limit on, and again when it is full", async () => {
  await using port = await servePort(cluster);
  const peer = await port.logIn(ADMIN);
  await peer.ask(["RPUSH", "small", filling(LIMIT / 2 - 1)], ["SET", "string", "x".repeat(LIMIT)]);
  expect([port.logged, await seriesOf(port)]).toEqual([[], []]);
  await peer.ask(["RPUSH", "jobs", filling(LIMIT / 2)]);
  expect(await seriesOf(port)).toEqual(['{key="jobs"} 0.5']);
  for (const item of ["1234567", filling(LIMIT), filling(LIMIT)]) await peer.ask(["RPUSH", "jobs", item]);
  expect(port.logged).toEqual([
    expect.stringMatching(/^the collection "jobs" has reached 50 % of its limit of 10000 bytes/),
    expect.stringMatching(/^the collection "jobs" is full/),
    expect.stringMatching(/^refused "rpush" on "jobs" from 127.0.0.1:\d+: TOO_LARGE /),
  ]);
  await soon(async () => expect(await seriesOf(port)).toEqual(['{key="jobs"} 0.501']));
  await (await cluster.connect(PATIENT)).delete("jobs");
  await soon(async () => expect(await seriesOf(port)).toEqual([]));
});

test("a new port finds a large collection by a read, also behind ten fuller ones that then go", async () => {
  const kv = await cluster.connect(PATIENT);
  const keys = Array.from({ length: 11 }, (_, at) => `old${at}`);
  await kv.putMany(keys.map((key, at) => [key, `\u0001list ["${filling(6_000 + at)}"]`] as const));
  await using port = await servePort(cluster);
  await (await port.logIn(ADMIN)).ask(...keys.map((key) => ["LLEN", key]));
  await kv.deleteMany(keys.slice(1));
  await soon(async () => expect(await seriesOf(port)).toEqual(['{key="old0"} 0.6']));
});

const PUSH = "redis.call('incr', KEYS[1]) return redis.call('rpush', KEYS[2], ARGV[1])";
const BIG = "x".repeat(LIMIT);

test.each<[string, RegExp, ...string[][]]>([
  ["EXEC", /^refused "exec" on "n", "q" .*TOO_LARGE/, ["MULTI"], ["INCR", "n"], ["RPUSH", "q", BIG], ["EXEC"]],
  ["EXEC with WATCH", /^refused "exec" on "q" .*TOO_LARGE/, ["WATCH", "q"], ["MULTI"], ["SADD", "q", BIG], ["EXEC"]],
  ["a script", /^refused "eval" on "n", "q" .*TOO_LARGE/, ["EVAL", PUSH, "2", "n", "q", BIG]],
  ["a string", /^refused "set" on "s" .*TOO_LARGE/, ["SET", "s", BIG + BIG]],
  ["a request", /^refused a request from .*TOO_LARGE a request has at most/, ["SET", "s", "x".repeat(9e6)]],
  ["a stream", /^refused "xadd" from .*no streams of Redis/, ["XADD", "s", "*", "secret", "1"]],
  ["a stream in a script", /^refused "eval" from .*'xadd'/, ["EVAL", "return redis.call('xadd', 's')", "0"]],
  ["a module's command", /^refused "json.set" from \S+ ERR unknown command$/, ["JSON.SET", "k", "$", "secret"]],
  ["a token as a command", /^refused a command with a long name from \S+ ERR unknown command$/, [ADMIN]],
])("the refusal of %s is logged", async (_what, line, ...commands) => {
  await using port = await servePort(cluster);
  await (await port.logIn(ADMIN)).ask(...commands);
  expect(port.logged.filter((text) => text.startsWith("refused"))).toEqual([expect.stringMatching(line)]);
});

test("errors that Redis has too are not logged, nor are the commands of a stranger", async () => {
  await using port = await servePort(cluster);
  await (await port.logIn(ADMIN)).ask("SET word a", "INCR word", "LPUSH word a", "GET");
  await ask(port.number, "XADD s * a b");
  expect(port.logged).toEqual([]);
});

test("keys and names stay text", async () => {
  await using port = await servePort(cluster);
  const key = Buffer.from('é"} 1\n\\\u001b[2J\u202e').toString("latin1");
  const peer = await port.logIn(ADMIN);
  for (const item of [filling(LIMIT / 2), BIG]) await peer.ask(["RPUSH", key, item]);
  await peer.ask(["\u001b[2J\n\xff"]);
  const shown = String.raw`"é\"} 1\n\\\u001b[2J\u202e"`;
  const texts = [shown, shown, shown, String.raw`refused "\u001b[2j\n` + "\ufffd"];
  expect(port.logged).toEqual(texts.map((text) => expect.stringContaining(text)));
  expect(await seriesOf(port)).toEqual([String.raw`{key="é\"} 1\n\\\\u001b[2J\\u202e"} 0.5`]);
});

test("a noisy application gets 20 lines of each kind and 10 series, and does not silence another", async () => {
  const operator = await operatorOf(cluster);
  onTestFinished(() => operator.close());
  await using port = await servePort(cluster);
  const [noisy, shop] = [
    await port.logIn(await addApp(operator, "noisy")),
    await port.logIn(await addApp(operator, "shop")),
  ];
  const many = Array.from({ length: 25 }, (_, at) => [[`made-up-${at}`], ["RPUSH", `q${at}`, filling(6_000 + at)]]);
  await noisy.ask(...many.flat());
  await shop.ask("SELECT 2", ["RPUSH", "q", filling(9_000)]);
  await shop.ask("XADD s * a b");
  expect(port.logged.filter((text) => text.startsWith("noisy/1: "))).toHaveLength(40);
  expect(port.logged.slice(40)).toEqual([
    expect.stringMatching(/^shop\/1: the collection "shop\/~db2:q" has reached 90 %/),
    expect.stringMatching(/^shop\/1: refused "xadd"/),
  ]);
  const series = await seriesOf(port);
  expect(series).toHaveLength(10);
  expect(series).toEqual(expect.arrayContaining(['{key="shop/~db2:q"} 0.9', '{key="noisy/q16"} 0.6016']));
  expect(String(await shop.ask("INFO"))).not.toContain("noisy");
});

test("a warning is repeated after a minute", () => {
  followFakeTime();
  const clock = vi.spyOn(performance, "now");
  onTestFinished(() => clock.mockRestore());
  const logged: string[] = [];
  const warnings = new Warnings((text) => logged.push(text), new LargeCollections(memoryStore(), () => 10));
  const counts = [0, 59_999, 60_000].map((ms) => {
    clock.mockReturnValue(ms);
    warnings.measure("q", '\u0001list ["a"]');
    return logged.length;
  });
  expect(counts).toEqual([1, 1, 2]);
});

test("the metric keeps the last size while the cluster is down", async () => {
  const large = new LargeCollections(
    memoryStore(() => new KvError("NO_LEADER", "there is no leader")),
    () => 10,
  );
  large.add("q", 0.7);
  expect([...(await large.measure())]).toEqual([["q", 0.7]]);
});
