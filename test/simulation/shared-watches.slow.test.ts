// Many watches on one connection (W9, W10): what they cost, and what a slow one does to the others.
import fc from "fast-check";
import { expect, test } from "vitest";
import { SINGLE_WATCHES_MAX, WATCH_PREFIX_BYTES_MAX } from "../../shared/limits.ts";
import { LONG, longTest } from "../support/long.ts";
import { C, FIRST, ScriptedCluster } from "./scripts/script.ts";
import { Watchers } from "./workloads/watchers.ts";
import type { Connection, Message } from "./world/network.ts";
import { Process } from "./world/process.ts";

/** A connection that has sent `watches`. */
class Client {
  /** The answers to `watches`, and those to the other requests. */
  readonly lines: Message[] = [];
  readonly answers: Message[] = [];
  readonly live = new Set<number>();
  readonly #process: Process;
  #connection: Connection | undefined;

  constructor({ world }: ScriptedCluster, name = "watcher", owner?: string) {
    this.#process = new Process(name, world.timers);
    this.#process.start();
    world.network.connect(this.#process, FIRST, {
      up: (connection) => (this.#connection = connection).send(this.#process, { id: 1, op: "watches", owner }),
      line: (_connection, line) => {
        (line["id"] === 1 ? this.lines : this.answers).push(line);
        for (const number of (line["behind"] ?? []) as number[]) this.live.delete(number);
        for (const number of (line["live"] ?? []) as number[]) this.live.add(number);
      },
      down: () => undefined,
    });
    world.runUntil(() => this.lines.length > 0);
  }

  send(message: Message): void {
    this.#connection?.send(this.#process, { id: 2, ...message });
  }

  /** They get the numbers from `first` on. */
  add(prefixes: readonly string[], fields: Message = {}, first = 0): void {
    for (const [index, prefix] of prefixes.entries())
      this.send({ op: "addwatch", watch: first + index, prefix, ...fields });
  }

  keysOf(number: number): string[] {
    const lines = this.lines.filter((line) => (line["watches"] as number[] | undefined)?.includes(number));
    return lines.flatMap((line) => (line["changes"] ?? []) as { key: string }[]).map(({ key }) => key);
  }
}

const start = (setup = {}): ScriptedCluster => new ScriptedCluster(1, new Set(), setup);
const named = (count: number, name: (index: number) => string): string[] =>
  Array.from({ length: count }, (_, index) => name(index));

function putAll(cluster: ScriptedCluster, keys: readonly string[], value = "1"): void {
  for (const answer of keys.map((key) => cluster.send({ op: "put", key, value, timeoutMs: 30_000 })))
    expect(answer()["status"]).toBe("ok");
}

/** @returns a function that tells how many lists the leader has asked the nodes for since */
function countLists(cluster: ScriptedCluster): () => number {
  let lists = 0;
  cluster.drop(({ message }) => {
    lists += ((message["ops"] ?? []) as Message[]).filter((op) => op["op"] === "list" && "prefix" in op).length;
    return false;
  });
  return () => lists;
}

test("1,000 idle watches cost one line a second, and a change goes once to all that it concerns", () => {
  const cluster = start();
  const client = new Client(cluster);
  client.add([...named(998, (index) => `room ${index}~head`), "room 7~", "room 7~"]);
  cluster.world.runUntil(() => client.live.size === 1_000);
  client.lines.length = 0;
  cluster.world.runFor(5_000);
  expect(client.lines.length).toBeLessThanOrEqual(5);
  expect(client.lines.at(-1)).toMatchObject({ beat: true, cursor: expect.any(String) as unknown });
  cluster.put("1", { key: "room 7~head" });
  const receivers = client.lines.flatMap((line) => (line["watches"] ? [(line["watches"] as number[]).join()] : []));
  expect(receivers.toSorted()).toEqual(["7", "998,999"]);
});

test("each of a series of single changes is sent in the moment in which it is confirmed", () => {
  const cluster = start();
  const client = new Client(cluster);
  client.add(["a"]);
  cluster.world.runUntil(() => client.live.size === 1);
  const sentAt = { changes: [] as number[], version: [] as number[] };
  cluster.drop(({ from, message }) => {
    if (from === FIRST && "changes" in message) sentAt.changes.push(cluster.world.timers.now);
    if (from === FIRST && "version" in message) sentAt.version.push(cluster.world.timers.now);
    return false;
  });
  for (let count = 0; count < 50; count++) cluster.must({ op: "put", key: "a", value: `${count}` });
  expect(sentAt.changes).toHaveLength(50);
  expect(sentAt.changes).toEqual(sentAt.version);
});

test("an ended watch gets nothing more, and `getcursor` brings a cursor before the next beat", () => {
  const cluster = start();
  const client = new Client(cluster);
  client.add(["a", "a"], { since: "now" });
  client.send({ op: "endwatch", watch: 0 });
  cluster.world.runUntil(() => client.answers.length === 3);
  cluster.put("1", { key: "a" });
  expect([client.keysOf(0), client.keysOf(1)]).toEqual([[], ["a"]]);
  const { version } = cluster.put("1", { key: "b" });
  client.send({ op: "getcursor" });
  cluster.world.runFor(10);
  expect(String(client.lines.at(-1)?.["cursor"]).split("-")[0]).toBe(version);
});

test("W10: watches that are paused in their catch-ups hold up no other, and then continue", () => {
  const cluster = start({ slots: 1 });
  const keys = named(300, (index) => `big:${index}`);
  putAll(cluster, [...keys, "small"]);
  const client = new Client(cluster);
  cluster.delay(20, ({ to, message }) => to === FIRST && "found" in message);
  const slow = [0, 1, 2, 3, 4, 5];
  for (const watch of slow) {
    client.add(["big:"], {}, watch);
    cluster.world.runUntil(() => client.keysOf(watch).length > 0);
    client.send({ op: "pausewatch", watch, paused: true });
  }
  client.add(["small"], {}, 6);
  cluster.world.runFor(500);
  expect([...client.live]).toEqual([6]);
  for (const watch of slow) expect(client.keysOf(watch).length).toBeLessThanOrEqual(128);
  for (const watch of slow) client.send({ op: "pausewatch", watch });
  cluster.world.runUntil(() => client.live.size === 7);
  for (const watch of slow) expect(client.keysOf(watch).toSorted()).toEqual(keys.toSorted()); // each once
});

test("W10: a connection that reads slowly gets all keys of all its watches, and holds up no other", () => {
  const cluster = start();
  const keys = named(400, (index) => `${index % 10}:${index}`);
  putAll(cluster, keys, "x".repeat(10_000));
  cluster.world.network.bytesPerMs = (_from, to) => (to === "slow" ? 500 : Infinity);
  const [slow, fast] = [new Client(cluster, "slow"), new Client(cluster)];
  const prefixes = named(10, (index) => `${index}:`);
  for (const client of [slow, fast]) client.add(prefixes);
  cluster.world.runFor(1_000);
  expect(fast.live.size).toBe(10);
  expect(slow.live.size).toBeLessThan(10);
  cluster.world.runUntil(() => slow.live.size === 10);
  expect(prefixes.flatMap((_, number) => slow.keysOf(number)).toSorted()).toEqual(keys.toSorted());
});

test("W10: changes that were dropped in a pause arrive although a slot can never be listed", () => {
  const cluster = start({ copies: 1 });
  const key = cluster.keyOn("A");
  cluster.world.crashNode(C);
  const client = new Client(cluster);
  client.add([""]);
  cluster.world.runFor(3_000);
  client.send({ op: "pausewatch", watch: 0, paused: true });
  cluster.world.runFor(10);
  cluster.put("1", { key });
  client.send({ op: "pausewatch", watch: 0 });
  cluster.world.runFor(3_000);
  expect([client.keysOf(0), client.live.size]).toEqual([[key], 0]);
});

test("watches whose slot has no quorum hold up no other", () => {
  const cluster = start({ copies: 1 });
  cluster.world.crashNode(C);
  cluster.world.runFor(3_000);
  const client = new Client(cluster);
  const rooms = named(900, (index) => `room ${index}~`);
  client.add(rooms);
  const isServed = (key: string): boolean =>
    (cluster.ask({ op: "where", key })["replicas"] as Message[])[0]?.["address"] !== C;
  cluster.world.runFor(3_000);
  const last = rooms.map((_, number) => number).slice(-30);
  expect(last.filter((number) => client.live.has(number))).toEqual(
    last.filter((number) => isServed(rooms[number] ?? "")),
  );
});

test("many prefixes without a partition key share a listing, and each gets only its own news", () => {
  const cluster = start();
  const client = new Client(cluster);
  cluster.put("1", { key: "😀0:old" });
  client.add(["other"], { since: "now" }, 500);
  cluster.world.runUntil(() => client.live.size === 1);
  const early = client.lines.at(-1)?.["cursor"];
  putAll(cluster, ["😀1:a", "😁2:a"]);
  cluster.put("1", { key: "other" });
  const late = client.lines.at(-1)?.["cursor"];
  const lists = countLists(cluster);
  // They arrive together. The first few start alone, until the others have to wait.
  cluster.delay(5, ({ from }) => from === "watcher");
  client.add(
    named(198, (index) => `😁${199 - index}:`),
    { since: early },
  );
  client.add(["😀0:", "😀1:"], { since: late }, 198);
  cluster.world.runUntil(() => client.live.size === 201);
  expect([196, 197, 198, 199].map((number) => client.keysOf(number))).toEqual([[], ["😁2:a"], [], []]);
  expect(lists()).toBeLessThan(20);
});

test("prefixes that share a listing continue alone if it has mostly other keys", () => {
  const cluster = start();
  const own = named(13, (index) => `z${index}:key`);
  putAll(cluster, [...named(3_000, (index) => `z ${index}`), ...own]);
  const client = new Client(cluster);
  cluster.delay(5, ({ from }) => from === "watcher");
  const prefixes: unknown[] = [];
  cluster.drop(({ to, message }) => {
    for (const op of (message["ops"] ?? []) as Message[]) if (to !== FIRST) prefixes.push(op["prefix"]);
    return false;
  });
  client.add(named(13, (index) => `z${index}:`));
  cluster.world.runUntil(() => client.live.size === 13);
  expect(own.flatMap((_, number) => client.keysOf(number))).toEqual(own);
  expect(prefixes).toEqual(expect.arrayContaining(["z", "z11:", "z12:"]));
});

// The simulator's random runs have too few keys to fill a page of a listing, or a group of reads.
test("watches that pause in long catch-ups end with every key", () => {
  const [keys, prefixes] = [named(600, (index) => `${index % 20}:${index}`), named(20, (index) => `${index}:`)];
  const action = fc.record({ afterMs: fc.nat(8), watch: fc.nat(prefixes.length - 1), writes: fc.boolean() });
  const actions = fc.array(action, { minLength: 20, maxLength: 40 });
  const property = fc.property(fc.constantFrom(2, 5), actions, (slots, steps) => {
    const cluster = start({ slots });
    putAll(cluster, keys);
    const watchers = new Watchers(cluster.world, []);
    const client = watchers.share(prefixes);
    const values = new Map(keys.map((key) => [key, "1"]));
    watchers.start();
    cluster.world.runFor(5);
    for (const [index, { afterMs, watch, writes }] of steps.entries()) {
      client.setPaused(watch, true);
      cluster.world.runFor(afterMs);
      const key = keys[watch + 20 * (index % 30)] as string;
      if (writes) cluster.must({ op: "put", key, value: values.set(key, `step ${index}`).get(key) });
    }
    for (const watch of prefixes.keys()) client.setPaused(watch, false);
    cluster.world.runFor(1_000);
    const wrong = [...values].flatMap(([key, value]) => watchers.wrongAbout(key, value) ?? []);
    expect(watchers.violation ?? wrong[0]).toBeUndefined();
  });
  fc.assert(property, { numRuns: LONG ? 10 : 3, endOnFailure: !LONG });
});

test("a client's new connection ends the watches of its old one, and other requests need `watches`", () => {
  const cluster = start();
  const [old, other] = [new Client(cluster, "old", "one"), new Client(cluster, "other", "two")];
  void new Client(cluster, "new", "one");
  cluster.world.runFor(10);
  expect([old, other].map(({ lines }) => lines.at(-1)?.["status"])).toEqual(["error", "ok"]);
  old.add(["a"]);
  cluster.world.runUntil(() => old.answers.length > 0);
  expect(old.answers).toMatchObject([{ code: "NOT_LEADER" }]);
});

test(`single watch ${SINGLE_WATCHES_MAX + 1} is refused, and there is room again when their client leaves`, () => {
  const cluster = start();
  const client = new Client(cluster);
  for (let id = 2; id < 2 + SINGLE_WATCHES_MAX; id++) {
    client.send({ id, op: "watch", prefix: "a", since: "now" });
    if (id % 100 === 0) cluster.world.runFor(5);
  }
  cluster.world.runFor(20);
  expect(cluster.ask({ op: "watch" })["code"]).toBe("OVERLOADED");
  for (const connection of cluster.world.network.connectionsOf("watcher")) connection.break();
  cluster.world.runFor(20);
  const next = new Client(cluster);
  next.send({ op: "watch" });
  cluster.world.runUntil(() => next.answers.length > 0);
  expect(next.answers[0]).toMatchObject({ reset: true });
});

longTest("a watch beyond the limit is refused, a follower is not, and an ended watch makes room", () => {
  const cluster = start();
  const client = new Client(cluster);
  const prefix = "x".repeat(1_024);
  const ask = (message: Message): unknown => cluster.ask({ op: "watch", prefix, ...message })["code"];
  for (let first = 0; first < WATCH_PREFIX_BYTES_MAX / 1_024; first += 128) {
    client.add(
      named(128, () => prefix),
      { since: "now" },
      first,
    );
    cluster.world.runUntil(() => client.answers.length === first + 128);
  }
  expect(ask({})).toBe("OVERLOADED");
  const follower = new Client(cluster, "follower");
  follower.send({ op: "watch", prefix, follower: "backups" });
  client.send({ op: "endwatch", watch: 0 });
  cluster.world.runFor(10);
  client.add([prefix, prefix], {}, 100_000);
  cluster.world.runFor(100);
  expect(follower.answers[0]).toMatchObject({ reset: true });
  expect(client.answers.slice(-2).map(({ code }) => code)).toEqual([undefined, "OVERLOADED"]);
});
