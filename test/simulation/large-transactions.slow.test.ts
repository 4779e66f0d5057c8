// Transactions that fill a journal: beside other clients, on a slow network, and in a failover.
import { expect, test } from "vitest";
import { slotOf } from "../../shared/model/hash.ts";
import { journalNames } from "../../shared/model/journal.ts";
import { JOURNAL_BYTES_MAX, VALUE_BYTES_MAX_DEFAULT } from "../../shared/limits.ts";
import { simulateSlots } from "./mutants/switches.ts";
import { addMembers } from "./world/members.ts";
import { type Message, World } from "./world/world.ts";

const [FIRST, SECOND] = ["127.0.0.1:7401", "127.0.0.1:7402"] as const;
const LARGEST = "x".repeat(VALUE_BYTES_MAX_DEFAULT);
const PAIR = ["pair~1", "pair~2"];

/** @param bytesPerMs From coordinators to nodes. */
function start(bytesPerMs = Infinity): World {
  simulateSlots(64);
  const world = new World(1, { readCache: false });
  world.network.bytesPerMs = (from, to) =>
    world.coordinators.has(from) && world.nodes.has(to) ? bytesPerMs : Infinity;
  for (let port = 5001; port <= 5003; port++) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator(FIRST);
  addMembers(world, 3);
  world.startCoordinator(SECOND);
  world.runUntil(() => world.coordinators.get(SECOND)?.core?.role === "standby");
  return world;
}

function putting(keys: readonly string[], value: string, timeoutMs: number): Message {
  return { op: "atomic", changes: keys.map((key) => ({ op: "put", key, value })), timeoutMs };
}

function lengthsOf(world: World, keys: readonly string[]): unknown[] {
  return keys.map((key) => {
    const answer = world.ask({ op: "get", key, timeoutMs: 60_000 }, 61_000, world.leader?.process.name);
    return (answer["value"] as string | undefined)?.length ?? answer["code"];
  });
}

test("series of them in two partitions starve no transaction that needs both", () => {
  const world = start();
  const seed = world.coordinator?.state?.seed ?? 0;
  const other = ["b~", "c~", "d~"].find((prefix) => slotOf(prefix, seed) !== slotOf("a~", seed)) as string;
  const value = "x".repeat(JOURNAL_BYTES_MAX);
  const outcomes: unknown[] = [];
  const series = (key: string): void =>
    world.request(putting([key], value, 10_000), ({ status }) => {
      outcomes.push(status);
      series(key);
    });
  for (const prefix of ["a~", other]) for (const writer of [1, 2, 3]) series(`${prefix}${writer}`);
  world.runUntil(() => outcomes.length >= 6);
  for (const request of [putting(["a~small", `${other}small`], "1", 500), putting(["a~small"], "2", 500)])
    expect(world.ask(request)).toMatchObject({ status: "ok" });
  expect(world.ask({ op: "put", key: "a~small", value: "3", timeoutMs: 500 })).toMatchObject({ status: "ok" });
  expect(new Set(outcomes)).toEqual(new Set(["ok"]));
});

test("the journal is emptied as soon as the keys are written", () => {
  const world = start();
  const seed = world.coordinator?.state?.seed ?? 0;
  const journal = JSON.stringify(journalNames(seed)(slotOf("pair~", seed)));
  expect(world.ask(putting(PAIR, LARGEST, 2_000))).toMatchObject({ status: "ok" });
  let isEmptied = false;
  world.network.intercept = ({ message }) => {
    isEmptied ||= JSON.stringify(message).includes(journal);
    return undefined;
  };
  world.runUntil(() => isEmptied, 500);
  expect(lengthsOf(world, PAIR)).toEqual([LARGEST.length, LARGEST.length]);
});

test("a slow network that has committed one also writes its keys", () => {
  const world = start(500);
  expect(world.ask(putting(PAIR, LARGEST, 30_000))).toMatchObject({ status: "ok" });
  expect(lengthsOf(world, PAIR)).toEqual([LARGEST.length, LARGEST.length]);
});

test("on a slow network, the next leader recovers one without the third node", () => {
  const world = start(500);
  expect(world.ask(putting(PAIR, LARGEST, 30_000))).toMatchObject({ status: "ok" });
  world.runFor(100);
  world.crashCoordinator(FIRST);
  world.crashNode("127.0.0.1:5003");
  world.runUntil(() => world.leader !== undefined);
  expect(lengthsOf(world, PAIR)).toEqual([LARGEST.length, LARGEST.length]);
});
