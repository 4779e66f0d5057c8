// `usage`, `appstats` and `hotkeys` in a simulated cluster, also with failures.
import fc from "fast-check";
import { expect, test } from "vitest";
import { USAGES_MAX, USAGES_WAITING_MAX } from "../../../../shared/limits.ts";
import { utf8Bytes } from "../../../../shared/model/record.ts";
import type { AppStatsAnswer, UsageAnswer } from "../../../../shared/protocol/answers/usage.ts";
import { A, B, C, ScriptedCluster, step, writes } from "../../../simulation/scripts/script.ts";
import type { Message } from "../../../simulation/world/network.ts";
import { LONG } from "../../../support/long.ts";

function clusterWith(values: Iterable<readonly [string, string]>, setup = {}): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), setup);
  const puts = [...values].map(([key, value]) => cluster.send({ op: "put", key, value }));
  for (const answer of puts) expect(answer()).toMatchObject({ status: "ok" });
  return cluster;
}

const numbered = (prefix: string, count: number): [string, string][] =>
  Array.from({ length: count }, (_, n) => [`${prefix}${String(n).padStart(5, "0")}`, "v"]);

const usage = (cluster: ScriptedCluster, fields: Message = {}): UsageAnswer =>
  cluster.must({ op: "usage", ...fields }) as unknown as UsageAnswer;
const appStats = (cluster: ScriptedCluster, fields: Message = {}): AppStatsAnswer =>
  cluster.must({ op: "appstats", ...fields }) as unknown as AppStatsAnswer;

/** Calls back with each request of this kind on its way to a node. */
function onRequest(
  { world: { network } }: ScriptedCluster,
  op: string,
  seen: (message: Message, to: string) => void,
): void {
  const { intercept } = network;
  network.intercept = (passing) => {
    if (passing.message["op"] === op && [A, B, C].some((node) => node === passing.to))
      seen(passing.message, passing.to);
    return intercept?.(passing);
  };
}

/** These nodes get the requests under a name that they do not know. */
function makeRefuse(cluster: ScriptedCluster, ...nodes: readonly string[]): void {
  for (const op of ["measure", "traffic"])
    onRequest(cluster, op, (message, to) => nodes.includes(to) && Object.assign(message, { op: "newer" }));
}

test("random keys: every level is exact, also if one replica has missed writes", () => {
  const text = (minLength: number, maxLength: number) =>
    fc.string({ unit: fc.constantFrom("a", "b", ":", "/", "~", "語", "😀", "\0"), minLength, maxLength });
  const write = fc.record({
    key: text(1, 5),
    value: fc.option(text(0, 9)),
    isMissed: fc.boolean(),
  });
  const property = fc.property(
    fc.array(write, { size: "medium" }),
    fc.array(text(0, 2)),
    fc.constantFrom(A, B, C),
    (changes, prefixes, behind) => {
      const cluster = clusterWith([], { slots: 64 });
      const [model, stale] = [new Map<string, string>(), new Map<string, string>()];
      for (const { key, value, isMissed } of changes) {
        const heal = cluster.drop(writes({ to: isMissed ? [behind] : [] }));
        cluster.must(value === null ? { op: "delete", key } : { op: "put", key, value });
        heal();
        for (const copy of isMissed ? [model] : [model, stale])
          if (value === null) copy.delete(key);
          else copy.set(key, value);
      }
      fc.pre(differsInSize(cluster, model, stale));
      for (const prefix of ["", ...prefixes]) {
        const { entries, other, exact, keys } = usage(cluster, { prefix, limit: 1_000 });
        const found = new Map(entries.map(({ name, keys: count, bytes }) => [name, [count, bytes]]));
        expect(found).toEqual(levelOf(model, prefix));
        const below = [...model.keys()].filter((key) => key.startsWith(prefix));
        expect([exact, other, keys]).toEqual([true, { keys: 0, bytes: 0 }, below.length]);
      }
    },
  );
  fc.assert(property, { numRuns: LONG ? 25 : 8 });
});

/** Until a write has timed out, only the size of a slot shows that a replica has missed it. */
function differsInSize(cluster: ScriptedCluster, ...copies: ReadonlyMap<string, string>[]): boolean {
  const slots = new Set(copies.flatMap((copy) => [...copy.keys()]).map((key) => cluster.slotOf(key)));
  return [...slots].every((slot) => {
    const contents = copies.map((copy) => [...copy].filter(([key]) => cluster.slotOf(key) === slot));
    const texts = contents.map((pairs) => JSON.stringify(pairs.map((pair) => JSON.stringify(pair)).sort()));
    const sizes = contents.map((pairs) => `${pairs.length} ${utf8Bytes(pairs.flat().join(""))}`);
    return new Set(sizes).size === new Set(texts).size;
  });
}

/** The keys and bytes of each name at the next level. */
function levelOf(model: ReadonlyMap<string, string>, prefix: string): Map<string, number[]> {
  const level = new Map<string, number[]>();
  for (const [key, value] of model) {
    if (!key.startsWith(prefix)) continue;
    const ends = [key.indexOf(":", prefix.length), key.indexOf("/", prefix.length), key.search(/(?<=[^/])~/)];
    const name = key.slice(0, Math.min(key.length, ...ends.filter((at) => at >= prefix.length).map((at) => at + 1)));
    const [keys = 0, bytes = 0] = level.get(name) ?? [];
    level.set(name, [keys + 1, bytes + utf8Bytes(key + value)]);
  }
  return level;
}

test("the largest names are listed, and neither journals nor expired keys count", () => {
  const cluster = clusterWith([...numbered("k", 50), ["large", "v".repeat(1_000)]]);
  cluster.must({ op: "atomic", changes: ["t:1", "t:2"].map((key) => ({ op: "put", key, value: "12345" })) });
  cluster.must({ op: "put", key: "brief", value: "v", ttlMs: 100 });
  cluster.drop(writes());
  cluster.world.runFor(200);
  expect(usage(cluster, { limit: 2 })).toMatchObject({
    keys: 53,
    entries: [
      { name: "large", folder: false, keys: 1, bytes: 1_005 },
      { name: "t:", folder: true, keys: 2, bytes: 16 },
    ],
    other: { keys: 50, bytes: 350 },
  });
});

test("another replica continues within a large partition when a node dies", () => {
  const cluster = clusterWith([]);
  const slot = cluster.must({ op: "where", key: "list~" })["slot"] as number;
  const record = { version: [1, 1], origin: [1, 1], value: "v", operation: "", expiresAt: 0 } as const;
  for (const { disk } of cluster.world.nodes.values())
    for (const [key] of numbered("list~", 9_000)) disk.apply({ type: "write", slot, key, record });
  let pages = 0;
  onRequest(cluster, "measure", (message, to) => {
    if ("after" in message && ++pages === 1) cluster.world.crashNode(to);
  });
  expect(usage(cluster)).toMatchObject({ keys: 9_000, exact: true });
  expect(pages).toBeGreaterThan(1);
});

test("slots without a replica that answers are named in a note", () => {
  const cluster = clusterWith(numbered("k:", 200), { copies: 1 });
  cluster.world.crashNode(C);
  const { keys, exact, notes } = usage(cluster);
  expect([keys > 0 && keys < 200, exact]).toEqual([true, false]);
  expect(notes).toEqual([expect.stringMatching(/^\d+ slots have no copy on a node that answers/)]);
});

test("it is exact at every moment of a rebalance", () => {
  const cluster = clusterWith(numbered("k:", 300), { members: 2, copies: 1 });
  cluster.delay(20, step("pull"));
  cluster.send({ op: "addnode", node: "C", address: C });
  cluster.runUntilSent(step("pull"));
  const isMoving = (): boolean => (cluster.must({ op: "ops" })["operations"] as Message[])[0]?.["phase"] !== "done";
  let measurements = 0;
  for (; isMoving(); measurements++) expect(usage(cluster)).toMatchObject({ keys: 300, exact: true });
  expect(measurements).toBeGreaterThan(3);
});

test("nodes that refuse are passed over, and named", () => {
  const cluster = clusterWith(numbered("k:", 100));
  makeRefuse(cluster, A, B);
  expect(usage(cluster)).toMatchObject({ keys: 100, exact: true });
  expect(cluster.must({ op: "hotkeys" })["notes"]).toContain(
    "node A does not answer, so reads that go straight to it are not counted",
  );
});

test("a long prefix, too many requests and a missed deadline are refused", () => {
  const cluster = clusterWith(numbered("k:", 10));
  expect(cluster.ask({ op: "usage", prefix: "語".repeat(400) })).toMatchObject({ code: "TOO_LARGE" });
  cluster.delay(50, ({ message }) => message["op"] === "stats");
  const requests = Array.from({ length: USAGES_MAX + USAGES_WAITING_MAX + 1 }, () => cluster.send({ op: "usage" }));
  expect(requests.map((answer) => answer()["code"]).filter(Boolean)).toEqual(["OVERLOADED"]);
  expect(cluster.ask({ op: "usage", timeoutMs: 10 })).toMatchObject({ code: "TIMEOUT" });
});

function clusterWithApps(): ScriptedCluster {
  const cluster = clusterWith([
    ...numbered("shop/", 30),
    ...numbered("team:a:", 20),
    ...numbered("team:b:", 5),
    ...numbered("log", 7),
  ]);
  cluster.must({ op: "addapp", app: "shop" });
  cluster.must({ op: "addapp", app: "empty" });
  cluster.must({ op: "addapp", app: "deep", prefix: "team:a:" });
  cluster.must({ op: "addapp", app: "bare", prefix: "log" });
  return cluster;
}

test("each application has its size, also if its prefix is no folder of the top level", () => {
  const cluster = clusterWithApps();
  const expected = [
    { app: "shop", keys: 30, bytes: 330, exact: true },
    { app: "deep", keys: 20, bytes: 260, exact: true },
    { app: "bare", keys: 7, bytes: 63, exact: true },
    { app: "empty", keys: 0, bytes: 0, exact: true },
  ];
  expect(usage(cluster).apps).toEqual(expected);
  expect(usage(cluster, { prefix: "team:" }).apps).toEqual([expected[1]]);
  expect(appStats(cluster).apps).toEqual(expect.arrayContaining(expected.map((size) => expect.objectContaining(size))));
});

test("polling measures nothing in an idle cluster, and rarely in a busy one", () => {
  const cluster = clusterWithApps();
  const shopKeys = (fields: Message = {}): unknown =>
    appStats(cluster, fields).apps.find(({ app }) => app === "shop")?.keys;
  expect(shopKeys()).toBe(30);
  let measurements = 0;
  onRequest(cluster, "stats", (message, to) => (measurements += Number(message["sizes"] === true && to === A)));
  cluster.world.runFor(10_000);
  expect([appStats(cluster).sizeAgeMs, measurements]).toEqual([0, 0]);
  for (let n = 0; n < 50; n++) {
    cluster.must({ op: "put", key: `shop/new${n}`, value: "v" });
    shopKeys();
    cluster.world.runFor(50);
  }
  expect(measurements).toBeGreaterThan(0);
  expect(measurements).toBeLessThan(5);
  expect(shopKeys({ fresh: true })).toBe(80);
});
