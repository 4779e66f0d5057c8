// The client's retries, failover, ordering and limits, against fake servers.

import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { afterEach, expect, test, vi } from "vitest";
import { KeyvStore } from "../../../shared/adapters/keyv.ts";
import { SessionStore } from "../../../shared/adapters/session.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import type { ConnectOptions } from "../../../shared/client/values/options.ts";
import { KvError } from "../../../shared/errors.ts";
import { PATIENT, PATIENT_CONNECT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { FakeServer, memory, type Script } from "./fake-server.ts";
import { followFakeTime, pauseTimeInStalls } from "../../support/fake-time.ts";

const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0).toReversed()) await close();
});

async function start(script?: Script): Promise<FakeServer> {
  const server = await FakeServer.start(script);
  closing.push(() => server.stop());
  return server;
}

async function client(addresses: string | string[], options?: ConnectOptions): Promise<KvClient> {
  const setUp = options?.timeoutMs === undefined ? {} : PATIENT_CONNECT;
  const kv = await connect(addresses, { ...setUp, ...options });
  closing.push(() => kv.close());
  return kv;
}

async function failure(promise: Promise<unknown>): Promise<KvError> {
  const error: unknown = await promise.then(
    () => new Error("it succeeded"),
    (reason: unknown) => reason,
  );
  if (error instanceof KvError) return error;
  throw error;
}

test("put, get, delete and scan work with text and bytes", async () => {
  const values = memory();
  const server = await start((asked) => {
    const { message, answer } = asked;
    if (message.op !== "scan") return values(asked);
    const cursor = message["cursor"];
    answer(cursor === undefined ? { keys: ["user:1", "user:2"], cursor: "c1" } : { keys: ["user:3"] });
  });
  const kv = await client(server.address);
  const { version } = await kv.put("user:1", JSON.stringify({ name: "Ä" }));
  const entry = await kv.get("user:1");
  expect([entry?.key, entry?.version, entry?.stale, entry?.json()]).toEqual(["user:1", version, false, { name: "Ä" }]);
  const bytes = Uint8Array.of(0, 255, 254);
  await kv.put("raw", bytes);
  expect((await kv.get("raw"))?.bytes).toEqual(bytes);
  expect(server.of("put")[1]?.["value"]).toEqual({ base64: "AP/+" });
  expect(await kv.delete("raw")).toEqual({ found: true, version: expect.any(String) as string });
  expect(await kv.delete("raw")).toEqual({ found: false });
  for (const options of [{ consistency: "one" }, { found: false }] as const)
    expect(await kv.delete("raw", options)).toEqual({ version: expect.any(String) as string });
  expect(await kv.get("raw")).toBeNull();
  const keys: string[] = [];
  for await (const key of kv.scan({ prefix: "user:", pageKeys: 2 })) keys.push(key);
  expect(keys).toEqual(["user:1", "user:2", "user:3"]);
  expect(server.of("scan")).toMatchObject([{ prefix: "user:", limit: 2 }, { cursor: "c1" }]);
});

test("wrong arguments are refused before anything is sent", async () => {
  const server = await start();
  server.hello = { ...server.hello, valueBytesMax: 100 };
  const kv = await client(server.address);
  const wrong: [() => Promise<unknown>, string][] = [
    [() => kv.put("", "x"), "BAD_REQUEST"],
    [() => kv.put("ä".repeat(513), "x"), "TOO_LARGE"],
    [() => kv.put("\ud800", "x"), "BAD_REQUEST"],
    [() => kv.put("k", "\udc00"), "BAD_REQUEST"],
    [() => kv.put("k", "ä".repeat(51)), "TOO_LARGE"],
    [() => kv.put("k", new Uint8Array(101)), "TOO_LARGE"],
    [() => kv.put("k", 5 as unknown as string), "BAD_REQUEST"],
    [() => kv.put("k", undefined as unknown as string), "BAD_REQUEST"],
    [() => kv.put("k", "x", { ifVersion: "3.1", consistency: "one" }), "BAD_REQUEST"],
    [() => kv.put("k", "x", { ifVersion: "3.1", ifAbsent: true }), "BAD_REQUEST"],
    [() => kv.get("k", { timeoutMs: 0 }), "BAD_REQUEST"],
    [() => kv.get("k", { timeoutMs: 60_001 }), "BAD_REQUEST"],
    [() => kv.get("k", { consistency: "most" as "all" }), "BAD_REQUEST"],
    [() => kv.scan({ pageKeys: 1001 }).next(), "BAD_REQUEST"],
  ];
  for (const [call, code] of wrong) expect((await failure(call())).code, call.toString()).toBe(code);
  expect(server.asked).toEqual([]);
  await kv.put("ä".repeat(512), "ä".repeat(50));
});

test("a value of another type is refused, and the error names putJson", async () => {
  const kv = await client((await start()).address);
  const put = kv.put("k", { x: 1 } as unknown as string);
  await expect(put).rejects.toThrow("must be a string or a Uint8Array, not object: putJson stores it as JSON");
});

test("the calls of one iteration are sent in one line", async () => {
  const server = await start();
  const kv = await client(server.address);
  const all = { consistency: "all" } as const; // compact rows only share a line if their deadlines are equal
  await Promise.all([kv.put("a", "1", all), kv.get("a", all), kv.put("b", "2", all), kv.delete("a")]);
  expect(server.lines.filter(({ op }) => op === "batch")).toHaveLength(1);
  expect(server.asked.map(({ message }) => `${message.op} ${String(message["key"])}`)).toEqual([
    "put a",
    "get a",
    "put b",
    "delete a",
  ]);
});

test("every write has its own operation id", async () => {
  const server = await start();
  const kv = await client(server.address);
  await Promise.all([kv.put("a", "1"), kv.put("a", "1"), kv.delete("a")]);
  const ids = server.asked.map(({ message }) => message["operation"] as string);
  expect(new Set(ids).size).toBe(3);
  for (const id of ids) expect(id).toMatch(/^[\w-]{16}#\d+$/);
  expect(server.asked.every(({ message }) => message["firstEpoch"] === undefined)).toBe(true);
});

test("C8: the retry of a lost write has the operation id and the epoch of the first attempt", async () => {
  const answers = memory();
  const server = await start((asked) => (server.asked.length === 1 ? asked.cut() : answers(asked)));
  const kv = await client(server.address);
  server.hello = { ...server.hello, epoch: 4 }; // a new leader at the same address
  await kv.put("a", "1");
  const [first, second] = server.of("put");
  expect(server.of("put")).toHaveLength(2);
  expect([second?.["operation"], second?.["value"]]).toEqual([first?.["operation"], "1"]);
  expect([first?.["firstEpoch"], second?.["firstEpoch"]]).toEqual([undefined, 3]);
});

test("C8: the retry of a lost write has a version that the leader had given out before", async () => {
  const answers = memory();
  const server = await start((asked) => (server.asked.length === 2 ? asked.cut() : answers(asked)));
  const kv = await client(server.address);
  const { version } = await kv.put("a", "1");
  await kv.put("b", "2");
  expect(server.of("put").map(({ firstAfter }) => firstAfter)).toEqual([undefined, undefined, version]);
});

test("on a busy key, a lost read is not repeated if the client has sent a write behind it that was lost, too", async () => {
  const answers = memory();
  const server = await start((asked) => {
    const isLost = server.asked.length <= 10; // the leader carries them out, and dies
    answers(isLost ? { ...asked, answer: () => {} } : asked);
    if (server.asked.length === 10) asked.cut();
  });
  const kv = await client(server.address);
  const earlier = Promise.all(Array.from({ length: 8 }, () => kv.put("k", "1")));
  const [first, read, second] = await Promise.allSettled([earlier, kv.get("k"), kv.put("k", "2")]);
  expect([first.status, second.status]).toEqual(["fulfilled", "fulfilled"]);
  expect(read).toMatchObject({ status: "rejected", reason: { code: "LOST", retryable: true } });
  expect((await kv.get("k"))?.text()).toBe("2");
});

test("C8: the client reports an unknown outcome as unknown", async () => {
  pauseTimeInStalls();
  const server = await start((asked) =>
    server.asked.length === 1 ? asked.cut() : asked.refuse("TIMEOUT", { outcome: "unknown", retryable: true }),
  );
  const kv = await client(server.address, { timeoutMs: 1_000 });
  const error = await failure(kv.put("a", "1"));
  expect([error.code, error.outcome]).toEqual(["TIMEOUT", "unknown"]);
  expect(server.of("put").length).toBeLessThanOrEqual(3);
});

test("C8: a lost write is not sent again after the machine has slept, because the leader may have evicted its id", async () => {
  followFakeTime();
  const now = vi.spyOn(Date, "now");
  closing.push(async () => now.mockRestore());
  const server = await start((asked) => {
    now.mockReturnValue(Date.now() + 3_600_000);
    asked.cut();
  });
  const kv = await client(server.address);
  expect((await failure(kv.increment("a"))).outcome).toBe("unknown");
  expect(server.of("increment")).toHaveLength(1);
});

test("C8: a lost write stays unknown if its retry is refused", async () => {
  const server = await start((asked) => (server.asked.length === 1 ? asked.cut() : asked.refuse("NO_QUORUM")));
  const kv = await client(server.address);
  const error = await failure(kv.put("a", "1"));
  expect([error.outcome, error.details["last"]]).toEqual(["unknown", "NO_QUORUM"]);
});

test("C8: a lost write has failed if its retry finds that the condition is false", async () => {
  const server = await start((asked) =>
    server.asked.length === 1 ? asked.cut() : asked.refuse("CONDITION_FAILED", { version: "3.9" }),
  );
  const kv = await client(server.address);
  const error = await failure(kv.put("a", "1", { ifVersion: "3.1" }));
  expect([error.code, error.outcome, error.details["version"]]).toEqual(["CONDITION_FAILED", "failed", "3.9"]);
});

test("C11: a refused write has three attempts, each of them as a new one", async () => {
  const server = await start((asked) => asked.refuse("OVERLOADED"));
  const kv = await client(server.address);
  expect((await failure(kv.put("a", "1"))).code).toBe("OVERLOADED");
  expect(server.of("put")).toHaveLength(3);
  expect(server.of("put").every(({ firstEpoch }) => firstEpoch === undefined)).toBe(true);
});

test("an unknown option is refused, and the error names it", async () => {
  const server = await start();
  const kv = await client(server.address);
  const ttl = { ttl: 5 } as object;
  const refusals = [
    [kv.put("k", "x", ttl), "put has no option ttl, only consistency, timeoutMs, signal, ttlMs, expiresAt"],
    [kv.delete("k", { ifAbsent: true } as object), "delete has no option ifAbsent, only"],
    [kv.get("k", ttl), "get has no option ttl, only consistency, timeoutMs, signal;"],
    [
      kv.scan(ttl).next(),
      "scan has no option ttl, only prefix, reverse, from, to, pageKeys, cursor, values, timeoutMs, signal, limit;",
    ],
    [
      connect("127.0.0.1:1", ttl),
      "connect has no option ttl, only timeoutMs, connectTimeoutMs, consistency, token, name, tls, signal;",
    ],
    [kv.put("k", "x", "all" as unknown as object), "the options of put must be an object, not string"],
  ] as const;
  for (const [call, text] of refusals)
    expect(await failure(call)).toMatchObject({
      code: "BAD_REQUEST",
      message: expect.stringContaining(text) as string,
    });
});

test.each(["TOO_LARGE", "CONDITION_FAILED", "BAD_REQUEST", "DISK_FULL", "PARTIAL", "INTERNAL", "NO_CLUSTER"])(
  "%s is never retried",
  async (code) => {
    const server = await start((asked) => asked.refuse(code));
    const kv = await client(server.address);
    expect((await failure(kv.put("a", "1"))).code).toBe(code);
    expect(server.of("put")).toHaveLength(1);
  },
);

test("a lost read is retried", async () => {
  const server = await start((asked) =>
    server.asked.length === 1 ? asked.cut() : asked.answer({ value: "1", version: "3.1" }),
  );
  const kv = await client(server.address);
  expect((await kv.get("a"))?.text()).toBe("1");
});

test("a client sends at most 10 % of its operations again if they are refused, and 1,000 more", async () => {
  const server = await start((asked) => asked.refuse("OVERLOADED"));
  const kv = await client(server.address, PATIENT);
  const operations = 1_500;
  await Promise.all(Array.from({ length: operations }, (_, n) => failure(kv.put(`k${n}`, ""))));
  const retries = server.of("put").length - operations;
  expect(retries).toBeGreaterThan(900);
  expect(retries).toBeLessThanOrEqual(1_000 + operations / 10);
});

test("after NOT_LEADER the operations are sent to the leader that the error names", async () => {
  const next = await start();
  next.hello = { ...next.hello, epoch: 4 };
  const old = await start((asked) => asked.refuse("NOT_LEADER", { leader: next.address }));
  const kv = await client(old.address);
  await Promise.all([kv.put("a", "1"), kv.put("b", "2")]);
  expect(new Set(next.of("put").map(({ key }) => key))).toEqual(new Set(["a", "b"]));
});

test("a client finds the leader if it only knows a standby or a storage node", async () => {
  const leader = await start();
  for (const role of ["standby", "node"]) {
    const other = await start();
    other.hello = { ...other.hello, role, leader: leader.address };
    const kv = await client(other.address);
    await kv.put(role, "1");
    expect(other.asked).toEqual([]);
  }
  expect(leader.of("put").map(({ key }) => key)).toEqual(["standby", "node"]);
});

test("a coordinator without nodes is only used if there is no leader", async () => {
  const fresh = await start((asked) => asked.refuse("NO_CLUSTER"));
  fresh.hello = { ...fresh.hello, role: "new", cluster: null, epoch: 0 };
  expect((await failure((await client(fresh.address)).put("a", "1"))).code).toBe("NO_CLUSTER");
  const leader = await start();
  await (await client([fresh.address, leader.address])).put("b", "2");
  expect([fresh.of("put").length, leader.of("put").length]).toEqual([1, 1]);
});

test("when the leader dies, the client finds the standby that the leader had named", async () => {
  const standby = await start();
  const leader = await start();
  standby.hello = { ...standby.hello, role: "standby", leader: leader.address };
  leader.hello = { ...leader.hello, others: [standby.address] };
  const kv = await client(leader.address);
  await kv.put("a", "1");
  await leader.stop();
  const put = kv.put("b", "2", PATIENT);
  await until("the standby is asked", () => standby.connections > 0);
  standby.hello = { ...standby.hello, role: "leader", epoch: 4 };
  await put;
  expect(standby.of("put")).toMatchObject([{ key: "b" }]);
});

test("a coordinator that leads in an older epoch is not used", async () => {
  pauseTimeInStalls();
  const zombie = await start();
  const leader = await start();
  const standby = await start();
  standby.hello = { ...standby.hello, role: "standby", epoch: 4, leader: leader.address };
  leader.hello = { ...leader.hello, epoch: 4 };
  const first = await client(standby.address);
  await first.put("a", "1");
  await leader.stop();
  const put = failure(first.put("b", "2", { timeoutMs: 1_000 }));
  standby.hello = { ...standby.hello, leader: zombie.address };
  expect(["NO_LEADER", "TIMEOUT"]).toContain((await put).code);
  expect(zombie.connections).toBeGreaterThan(0);
  expect(zombie.asked).toEqual([]);
});

test("a coordinator of another cluster is not used", async () => {
  pauseTimeInStalls();
  const server = await start();
  const foreign = await start();
  foreign.hello = { ...foreign.hello, cluster: "another", epoch: 9 };
  const kv = await client(server.address);
  server.script = (asked) => asked.refuse("NOT_LEADER", { leader: foreign.address });
  server.hello = { ...server.hello, role: "standby", leader: foreign.address };
  const error = await failure(kv.put("a", "1", { timeoutMs: 1_000 }));
  expect(error.code).toBe("NO_LEADER");
  expect(error.message).toContain("another cluster");
  expect(foreign.asked).toEqual([]);
});

test("without a leader an operation fails at its deadline, and one that was sent before is unknown", async () => {
  pauseTimeInStalls();
  const server = await start(() => {});
  const kv = await client(server.address);
  const sent = failure(kv.put("a", "1", { timeoutMs: 300 }));
  await until("it is sent", () => server.asked.length === 1);
  await server.stop();
  await failure(kv.get("c", { timeoutMs: 50 })); // afterwards the client knows that the connection is closed
  const unsent = await failure(kv.put("b", "1", { timeoutMs: 100 }));
  expect([unsent.code, unsent.outcome]).toEqual(["NO_LEADER", "failed"]);
  expect((await sent).outcome).toBe("unknown");
});

test("if the leader does not answer, the client searches for a new one", async () => {
  pauseTimeInStalls();
  const next = await start();
  const silent = await start(() => {});
  next.hello = { ...next.hello, role: "standby" };
  const kv = await client([silent.address, next.address]);
  next.hello = { ...next.hello, role: "leader", epoch: 4 };
  expect((await failure(kv.put("a", "1", { timeoutMs: 100 }))).outcome).toBe("unknown");
  await kv.put("b", "2", PATIENT);
  expect(next.of("put")).toMatchObject([{ key: "b" }]);
});

test("the client leaves a silent leader long before the deadlines of its operations", async () => {
  const next = await start();
  const silent = await start(() => {});
  next.hello = { ...next.hello, role: "standby" };
  const kv = await client([silent.address, next.address]);
  const write = kv.put("a", "1", PATIENT);
  const read = kv.get("b", PATIENT);
  await until("it is sent", () => silent.of("put").length === 1);
  next.hello = { ...next.hello, role: "leader", epoch: 4 };
  await write;
  await read;
  expect(next.of("put")).toMatchObject([{ key: "a", firstEpoch: 3 }]);
});

test("a slow leader does not get an operation twice while it answers on another connection", async () => {
  const slow = await start(() => undefined);
  const kv = await client(slow.address);
  const put = kv.put("a", "1", PATIENT);
  const hellos = (): number => slow.lines.filter(({ op }) => op === "hello").length;
  await until("the client has checked twice that the leader is alive", () => hellos() >= 4);
  for (const { message, answer } of slow.asked) answer(message.op === "put" ? { version: "3.1" } : {});
  await put;
  expect(slow.of("put")).toHaveLength(1);
});

test("a connection that died silently is given up, but not while a large value is on its way", async () => {
  const answers = memory();
  const forgetful = await start((asked) => void (asked.connection > 1 && answers(asked)));
  const slow = await start(() => {});
  const [kv, uploading] = [await client(forgetful.address), await client(slow.address)];
  const put = uploading.put("large", "x".repeat(500_000), PATIENT);
  const read = async (): Promise<boolean> =>
    await kv.get("a", { timeoutMs: 50 }).then(
      () => true,
      () => false,
    );
  expect(await read()).toBe(false);
  while (!(await read())) await pause(200);
  for (const { message, answer } of slow.asked) answer(message.op === "put" ? { version: "3.1" } : {});
  await put;
  expect(slow.of("put")).toHaveLength(1);
});

test("order: while a write waits for its retry, later writes of the key wait, too", async () => {
  const answers = memory();
  const server = await start((asked) => (server.asked.length <= 3 ? undefined : answers(asked)));
  const kv = await client(server.address);
  const writes = [kv.put("a", "1"), kv.put("a", "2"), kv.put("b", "1")];
  await until("all are pipelined", () => server.asked.length === 3);
  const later = kv.put("a", "3");
  server.cutAll();
  await Promise.all([...writes, later]);
  const repeated = server
    .of("put")
    .slice(3)
    .filter(({ key }) => key === "a");
  expect(repeated.slice(-3).map(({ value }) => value)).toEqual(["1", "2", "3"]);
});

test("order: a refused write is not retried if a later one has taken effect", async () => {
  const server = await start(({ message, answer, refuse }) => {
    if (message["value"] === "1") refuse("OVERLOADED");
    else answer({ version: "3.1" });
  });
  const kv = await client(server.address);
  const [first, second] = [failure(kv.put("a", "1")), kv.put("a", "2")];
  expect([(await first).code, (await second).version]).toEqual(["OVERLOADED", "3.1"]);
  expect(server.of("put").map(({ value }) => value)).toEqual(["1", "2"]);
});

test("the outcome of an aborted write is unknown if it was sent", async () => {
  const server = await start(() => {});
  const kv = await client(server.address);
  const controller = new AbortController();
  const put = failure(kv.put("a", "1", { signal: controller.signal }));
  await until("it is sent", () => server.asked.length === 1);
  controller.abort();
  expect((await put).outcome).toBe("unknown");
  expect((await failure(kv.put("a", "1", { signal: controller.signal }))).code).toBe("CANCELLED");
  expect(server.of("put")).toHaveLength(1);
});

test("putMany, getMany and deleteMany take any number of keys, and leave capacity for other operations", async () => {
  const server = await start();
  const kv = await connect(server.address, PATIENT);
  const keys = Array.from({ length: 17_000 }, (_, index) => `many:${index}`);
  let read = 0;
  const entries = function* (): Generator<[string, string]> {
    for (const key of keys) yield [key, String(read++)];
  };
  const puts = kv.putMany(entries());
  expect(read).toBeLessThan(keys.length); // the others wait for capacity
  await kv.get("other");
  const succeeded = (results: readonly { readonly status: string }[]): number =>
    results.filter(({ status }) => status === "fulfilled").length;
  expect(succeeded(await puts)).toBe(keys.length);
  const changed = [...keys];
  const gets = kv.getMany(changed);
  changed.length = 0;
  const values = (await gets).map((result) => (result.status === "fulfilled" ? result.value?.text() : "failed"));
  expect(values).toEqual(keys.map((_, index) => String(index)));
  const deletes = kv.deleteMany(keys);
  const closed = kv.close();
  expect((await kv.getMany(["late"]))[0]).toMatchObject({ reason: { code: "SHUTTING_DOWN" } });
  expect(succeeded(await deletes)).toBe(keys.length);
  await closed;
});

test("everything that was in flight when the leader died is sent again", async () => {
  const answers = memory();
  const server = await start(() => {});
  const kv = await client(server.address, PATIENT);
  const puts = kv.putMany(Array.from({ length: 4_000 }, (_, index) => [`flying:${index}`, "1"]));
  await until("all are in flight", () => server.of("put").length === 4_000);
  server.script = answers;
  server.cutAll();
  expect((await puts).filter(({ status }) => status === "rejected")).toEqual([]);
});

test("caches fail at once after one operation has waited in vain, until there is a leader again", async () => {
  pauseTimeInStalls();
  const server = await start();
  const kv = await client(server.address, { timeoutMs: 300 });
  const [cache, sessions] = [new KeyvStore(kv), new SessionStore(kv)];
  await cache.set("a", "1");
  await server.stop();
  while (kv.isReachable) await failure(kv.get("a"));
  const late = Symbol("late");
  const atOnce = Promise.race([failure(cache.get("a")), new Promise((resolve) => setImmediate(resolve, late))]);
  expect(await atOnce).toMatchObject({ code: "NO_LEADER", outcome: "failed" });
  const destroyed = promisify(sessions.destroy.bind(sessions))("s"); // a store of record waits
  const next = await FakeServer.start(memory(), server.port);
  closing.push(() => next.stop());
  await destroyed.catch(() => {});
  await until("the client finds the leader, even without operations", () => kv.isReachable);
  expect(await cache.get("a")).toBeUndefined();
});

test("one signal aborts any number of operations, and each error says so", async () => {
  const warnings: Error[] = [];
  const warned = (warning: Error): void => void warnings.push(warning);
  process.on("warning", warned);
  const server = await start(() => {});
  const kv = await client(server.address);
  const controller = new AbortController();
  const { signal } = controller;
  const reads = Array.from({ length: 20 }, (_, index) => failure(kv.get(`k${index}`, { signal })));
  const put = failure(kv.put("other", "1", { signal }));
  await until("all are sent", () => server.of("get").length + server.of("put").length === 21);
  controller.abort();
  for (const error of await Promise.all([...reads, put, failure(kv.get("late", { signal }))]))
    expect(error.details["aborted"]).toBe(true);
  expect((await put).outcome).toBe("unknown");
  process.off("warning", warned);
  expect(warnings).toEqual([]);
});

test("connect takes the text of a token file, and never shows it", async () => {
  const server = await start();
  const token = "0123456789abcdef";
  for (const text of [token, `${token}\n`, `\ufeff# ours\r\n${token}\r\n${"x".repeat(16)}\r\n`]) {
    await client(server.address, { token: text });
    expect(server.lines.at(-1)).toMatchObject({ op: "hello", token });
  }
  for (const wrong of ["short", "with a space in it", "\n"]) {
    const error = await failure(connect(server.address, { token: wrong }));
    expect([error.code, error.message.includes("short")]).toEqual(["BAD_REQUEST", false]);
  }
});

test("close waits for operations in flight, refuses new ones, and closes all connections", async () => {
  const server = await start(() => {});
  const kv = await connect(server.address);
  const put = kv.put("a", "1");
  await until("it is sent", () => server.asked.length === 1);
  const closed = kv.close();
  const refused = await failure(kv.put("b", "1"));
  expect([refused.code, refused.outcome]).toEqual(["SHUTTING_DOWN", "failed"]);
  server.asked[0]?.answer({ version: "3.1" });
  expect((await put).version).toBe("3.1");
  await closed;
  await kv[Symbol.asyncDispose](); // closing twice does no harm
  await until("connections end", () => server.open === 0);
});

test("connect waits for a busy coordinator, and does not ask it again meanwhile", async () => {
  const server = await start();
  server.helloMs = 1_100;
  const kv = await client(server.address, PATIENT);
  expect((await kv.put("a", "1")).version).toBe("3.1");
  expect(server.connections).toBe(1);
});

test("if connect finds no leader, its error says what each address answered", async () => {
  pauseTimeInStalls();
  const gone = await FakeServer.start();
  await gone.stop();
  const standby = await start();
  standby.hello = { ...standby.hello, role: "waiting" };
  const error = await failure(connect([gone.address, standby.address], { timeoutMs: 200 }));
  expect(error.code).toBe("NO_LEADER");
  expect(error.message).toContain(`${gone.address}: cannot reach`);
  expect(error.message).toContain("waiting");
  expect((await failure(connect("no address"))).code).toBe("BAD_REQUEST");
  expect((await failure(connect([]))).code).toBe("BAD_REQUEST");
  expect((await failure(connect(gone.address, { signal: AbortSignal.abort() }))).code).toBe("CANCELLED");
});
