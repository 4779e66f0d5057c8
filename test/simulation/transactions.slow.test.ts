// Scripted scenarios for the rules of transactions that random runs rarely exercise. Each runs with
// its rule and without it, on six nodes, so that two slots have disjoint quorums.
import { describe, expect, test } from "vitest";
import type { Maintenance } from "../../coordinator/core/leader.ts";
import { slotOf } from "../../shared/model/hash.ts";
import { EPOCH_MAX } from "../../shared/limits.ts";
import { foundIn } from "./workloads/quorum-readers.ts";
import { addMembers } from "./world/members.ts";
import { Process } from "./world/process.ts";
import { type Message, RpcConnection, World } from "./world/world.ts";
import { simulateSlots } from "./mutants/switches.ts";

const [FIRST, SECOND, THIRD] = ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"] as const;

/** Two keys whose slots have no node in common. Most voters have the second one. */
interface Keys {
  readonly one: string;
  readonly other: string;
  /** The addresses of their nodes. */
  readonly nodesOfOne: readonly string[];
  readonly nodesOfOther: readonly string[];
}

function start(
  rules: readonly string[],
  maintenance: Partial<Maintenance> = {},
): { readonly world: World; readonly keys: Keys } {
  simulateSlots(64);
  const world = new World(1, { disabledRules: new Set(rules), readCache: false, maintenance });
  for (let port = 5001; port <= 5006; port++) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator(FIRST);
  addMembers(world, 6);
  // From the first transaction on, new leaders recover open ones.
  expect(world.ask({ op: "atomic", changes: [{ op: "put", key: "first", value: "1" }] })).toMatchObject({
    status: "ok",
  });
  for (const address of [SECOND, THIRD]) {
    world.startCoordinator(address);
    world.runUntil(() => world.coordinators.get(address)?.core?.role === "standby");
  }
  return { world, keys: keysOf(world) };
}

function keysOf(world: World): Keys {
  const state = world.leader?.core?.state;
  if (!state) throw new Error("no leader");
  const nodesOf = (key: string): string[] =>
    (state.slots[slotOf(key, state.seed)]?.members ?? []).map(
      (id) => state.members.find((member) => member.id === id)?.address ?? "",
    );
  const votersAmong = (nodes: readonly string[]): number =>
    state.voters.filter(({ address }) => nodes.includes(address)).length;
  const keys = Array.from({ length: 300 }, (_, index) => `key ${index}`);
  for (const one of keys)
    for (const other of keys) {
      const [nodesOfOne, nodesOfOther] = [nodesOf(one), nodesOf(other)];
      const areApart = nodesOfOne.every((node) => !nodesOfOther.includes(node));
      if (areApart && votersAmong(nodesOfOther) > state.voters.length / 2)
        return { one, other, nodesOfOne, nodesOfOther };
    }
  throw new Error("no two slots are on different nodes");
}

function cut(world: World, from: string, others: readonly string[]): void {
  for (const other of others) {
    world.network.block(from, other);
    world.network.block(other, from);
    for (const connection of world.network.connectionsOf(from))
      if ([connection.client.process.name, connection.server.process.name].includes(other)) connection.break();
  }
}

/** Sends a request without waiting. The answer appears in the result. */
function send(world: World, message: Message, address: string): { answer?: Message } {
  const sent: { answer?: Message } = {};
  world.request(message, (answer) => (sent.answer = answer), address);
  return sent;
}

/** Whether a node tells a client that reads from it directly (Q1) that the key is absent. */
function findsAbsent(world: World, node: string, key: string): boolean {
  const { seed = 0 } = world.leader?.core?.state ?? {};
  const client = new Process("direct reader", world.timers);
  client.start();
  const rpc = new RpcConnection(world.network, client, node);
  let answer: Message | undefined;
  rpc.ask({ op: "hello", versions: [2, 2] }, () => undefined);
  rpc.ask({ op: "reads", reads: [slotOf(key, seed), EPOCH_MAX, 0, key, 0] }, (found) => (answer = found));
  world.runUntil(() => answer !== undefined);
  return foundIn(answer as Message)?.value === null;
}

/** Tombstones are removed within this time. */
const PURGING_MS = 10_000;

const isJournal = (message: Message): boolean => JSON.stringify(message).includes("journal:");
const valueOf = (answer: Message): unknown => (answer["code"] === "NOT_FOUND" ? null : answer["value"]);

/**
 * Two transactions name the same keys in another order, while both keys are being written.
 * @returns whether one of them fails
 */
function crossing(rules: readonly string[]): boolean {
  const { world, keys } = start(rules);
  const names = [keys.one, keys.other];
  for (const key of names) send(world, { op: "put", key, value: "0" }, FIRST);
  const sent = [names, names.toReversed()].map((order) => {
    const changes = order.map((key) => ({ op: "increment", key }));
    return send(world, { op: "atomic", changes, timeoutMs: 1_000 }, FIRST);
  });
  world.runUntil(() => sent.every(({ answer }) => answer !== undefined));
  return sent.some(({ answer }) => answer?.["status"] !== "ok");
}

/**
 * One leader still serves the slot of one key when another has taken over that of the other key.
 * @returns whether "if `other` is absent, put `one`" commits after `other` was put
 */
function checkedElsewhere(rules: readonly string[]): boolean {
  const { world, keys } = start(rules);
  const { one, other, nodesOfOne, nodesOfOther } = keys;
  world.network.intercept = ({ from, message }) => (from === FIRST && isJournal(message) ? 500 : undefined);
  const checks = [{ key: other, version: null }];
  const changes = [{ op: "put", key: one, value: "1" }];
  const sent = send(world, { op: "atomic", checks, changes, timeoutMs: 3_000 }, FIRST);
  world.runFor(20);
  cut(world, FIRST, [...nodesOfOther, SECOND, THIRD]);
  for (const standby of [SECOND, THIRD]) cut(world, standby, nodesOfOne);
  world.runUntil(() => world.leader !== undefined && world.leader.process.name !== FIRST);
  const leader = world.leader?.process.name ?? "";
  expect(world.ask({ op: "put", key: other, value: "2" }, 2_000, leader)).toMatchObject({ status: "ok" });
  expect(sent.answer).toBeUndefined();
  world.runUntil(() => sent.answer !== undefined);
  return sent.answer?.["status"] === "ok";
}

/**
 * The same for a transaction that checks many slots. A client reads `one` from the nodes after it
 * has put `other`.
 * @param isSlow Which of the leader's journal writes are delayed
 * @returns whether the transaction commits although the client has found `one` absent
 */
function checkedWidely(rules: readonly string[], isSlow: (line: string) => boolean): boolean {
  const { world, keys } = start(rules);
  const { one, other, nodesOfOne, nodesOfOther } = keys;
  world.runFor(2_000); // all journals are empty
  world.network.intercept = ({ from, message }) =>
    from === FIRST && isJournal(message) && isSlow(JSON.stringify(message)) ? 500 : undefined;
  const checks = [other, ...Array.from({ length: 50 }, (_, index) => `spare ${index}`)].map((key) => ({
    key,
    version: null,
  }));
  const changes = [{ op: "put", key: one, value: "1" }];
  const sent = send(world, { op: "atomic", checks, changes, timeoutMs: 3_000 }, FIRST);
  world.runFor(50);
  cut(world, FIRST, [...nodesOfOther, SECOND, THIRD]);
  for (const standby of [SECOND, THIRD]) cut(world, standby, nodesOfOne);
  world.runUntil(() => world.leader !== undefined && world.leader.process.name !== FIRST);
  const leader = world.leader?.process.name ?? "";
  expect(world.ask({ op: "put", key: other, value: "2" }, 2_000, leader)).toMatchObject({ status: "ok" });
  const wasAbsent = nodesOfOne.every((node) => findsAbsent(world, node, one));
  expect(sent.answer).toBeUndefined();
  world.runUntil(() => sent.answer !== undefined);
  world.network.heal();
  return wasAbsent && valueOf(world.ask({ op: "get", key: one }, 10_000, world.leader?.process.name)) === "1";
}

const slowIntent = (rules: readonly string[]): boolean => checkedWidely(rules, () => true);
/** The record names one slot, and the intent two. */
const slowRecord = (rules: readonly string[]): boolean => checkedWidely(rules, (line) => /slots\\":\[\d+\]/.test(line));

/**
 * One node of each slot has the journal when its leader dies. The next leader does not reach these
 * nodes, and the one after it does.
 * @returns whether half of the transaction was applied
 */
function foundLater(rules: readonly string[]): boolean {
  const { world, keys } = start(rules);
  const { one, other, nodesOfOne, nodesOfOther } = keys;
  const holders = [nodesOfOne[0] ?? "", nodesOfOther[0] ?? ""];
  world.network.intercept = ({ from, to, message }) =>
    from === FIRST && isJournal(message) && !holders.includes(to) ? "lost" : undefined;
  const changes = [one, other].map((key) => ({ op: "put", key, value: "1" }));
  send(world, { op: "atomic", changes }, FIRST);
  world.runFor(50);
  world.crashCoordinator(FIRST);
  for (const standby of [SECOND, THIRD]) cut(world, standby, holders);
  world.runUntil(() => world.leader !== undefined);
  const second = world.leader?.process.name ?? "";
  expect(world.ask({ op: "put", key: one, value: "2" }, 10_000, second)).toMatchObject({ status: "ok" });
  world.crashCoordinator(second);
  world.network.heal();
  const third = second === SECOND ? THIRD : SECOND;
  cut(world, third, [nodesOfOne[1] ?? "", nodesOfOther[1] ?? ""]);
  world.runUntil(() => world.leader !== undefined);
  world.runFor(1_000);
  expect(valueOf(world.ask({ op: "get", key: one }, 10_000, third))).toBe("2");
  return valueOf(world.ask({ op: "get", key: other }, 10_000, third)) !== null;
}

/**
 * All journals have a transaction, but the leader gets no acknowledgement in time. Then it dies.
 * @returns whether the transaction commits after a later write and a later read
 */
function storedUnacknowledged(rules: readonly string[]): boolean {
  const { world, keys } = start(rules);
  const { one, other } = keys;
  const nodes = [...world.nodes.keys()];
  world.network.intercept = ({ from, to }) => (to === FIRST && nodes.includes(from) ? "lost" : undefined);
  const changes = [one, other].map((key) => ({ op: "put", key, value: "1" }));
  const sent = send(world, { op: "atomic", changes, timeoutMs: 300 }, FIRST);
  world.runUntil(() => sent.answer !== undefined);
  expect(sent.answer).toMatchObject({ outcome: "unknown" });
  world.network.intercept = undefined;
  expect(world.ask({ op: "put", key: one, value: "2" }, 10_000, FIRST)).toMatchObject({ status: "ok" });
  expect(valueOf(world.ask({ op: "get", key: other }, 10_000, FIRST))).toBeNull();
  world.crashCoordinator(FIRST);
  world.runUntil(() => world.leader !== undefined);
  return valueOf(world.ask({ op: "get", key: other }, 10_000, world.leader?.process.name)) !== null;
}

/**
 * A key is deleted, and its tombstone is purged before the journal is emptied. Then the leader
 * dies.
 * @returns whether the key is back
 */
function purgedEarly(rules: readonly string[]): boolean {
  const { world, keys } = start(rules, { collectAfterMs: 50 });
  const { one, other } = keys;
  const changes = [one, other].map((key) => ({ op: "put", key, value: "1" }));
  expect(world.ask({ op: "atomic", changes })).toMatchObject({ status: "ok" });
  expect(world.ask({ op: "delete", key: one })).toMatchObject({ status: "ok" });
  // The journals would be emptied after a second.
  world.network.intercept = ({ from, message }) => (from === FIRST && isJournal(message) ? "lost" : undefined);
  world.runFor(PURGING_MS);
  world.crashCoordinator(FIRST);
  world.runUntil(() => world.leader !== undefined);
  world.runFor(1_000);
  return valueOf(world.ask({ op: "get", key: one }, 10_000, world.leader?.process.name)) !== null;
}

describe.each([
  ["T2: two transactions lock the same keys", "T2-order", crossing],
  ["T3: a key is checked in a slot that has another leader", "T3", checkedElsewhere],
  ["T12: many slots are checked, and the intent is slow", "T12-confirm", slowIntent],
  ["T12: many slots are checked, and the record is slow", "T12-intent", slowRecord],
  ["T7: a journal is on a node that one leader did not reach", "T7-settle", foundLater],
  ["T9: a tombstone is purged while a journal has a transaction", "T9", purgedEarly],
  ["T9: a transaction has ended, but the replicas still have its record", "T9-ended", purgedEarly],
  ["T8: the outcome of a transaction is unknown, and its keys are used again", "T8", storedUnacknowledged],
])("%s", (_name, rule, goesWrong) => {
  test("ends well", () => expect(goesWrong([])).toBe(false));
  test("goes wrong without the rule", () => expect(goesWrong([rule])).toBe(true));
});
