// Writes that arrive late: on a stale connection (C14), or after their deadline (C15).
import { expect, test } from "vitest";
import { libraryClient } from "./workloads/library-client.ts";
import { addMembers } from "./world/members.ts";
import { Process } from "./world/process.ts";
import { timeSource } from "../../shared/process/time-source.ts";
import { installVirtualTime, replace } from "./world/virtual-time.ts";
import { RpcConnection, type Message, World } from "./world/world.ts";
import { simulateSlots } from "./mutants/switches.ts";

const LEADER = "127.0.0.1:7401";

function cluster(): World {
  simulateSlots(8);
  const world = new World(1);
  for (const port of [5001, 5002, 5003]) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator();
  addMembers(world, 3);
  return world;
}

/** Says hello on a new connection. @returns a function that asks there */
function connection(world: World, hello: Message): (message: Message) => Message {
  const process = new Process("client", world.timers);
  process.start();
  const rpc = new RpcConnection(world.network, process, LEADER);
  const ask = (message: Message): Message => {
    let answer: Message | undefined;
    rpc.ask(message, (found) => (answer = found));
    world.runUntil(() => answer !== undefined);
    return answer ?? {};
  };
  ask({ op: "hello", versions: [2, 2], ...hello });
  return ask;
}

const WRITES: readonly Message[] = [
  { op: "put", key: "k", value: "1" },
  { op: "delete", key: "k" },
  { op: "increment", key: "k" },
  { op: "append", key: "k", value: "1" },
  { op: "expire", key: "k", ttlMs: 1 },
  { op: "atomic", changes: [{ op: "put", key: "k", value: "1" }] },
];

test("C14: a write invalidates the other connections of its client, and no others", () => {
  const world = cluster();
  const [abandoned, current] = [connection(world, { clientId: "a" }), connection(world, { clientId: "a" })];
  const other = connection(world, { clientId: "b" });
  expect(current({ op: "put", key: "k", value: "2" })).toMatchObject({ status: "ok" });
  for (const write of WRITES) expect(abandoned(write)).toMatchObject({ code: "NOT_LEADER", outcome: "failed" });
  expect(abandoned({ op: "get", key: "k" })).toMatchObject({ value: "2" });
  connection(world, { clientId: "a" }); // as for a watch, or to check the leader
  for (const ask of [current, other]) expect(ask({ op: "increment", key: "k" })).toMatchObject({ status: "ok" });
});

test("C15: every kind of write is refused after its deadline, and accepted before", () => {
  const world = cluster();
  const ask = connection(world, { sentAt: world.timers.now });
  world.runFor(10_000);
  const sent = (agoMs: number): Message => ({ at: world.timers.now - agoMs, timeoutMs: 1_000 });
  for (const write of WRITES) {
    expect(ask({ ...write, ...sent(1_100) })).toMatchObject({ code: "OVERLOADED", outcome: "failed" });
    expect(ask({ ...write, ...sent(900) })["code"]).not.toBe("OVERLOADED");
  }
});

test("C15: a client whose clock has stalled writes again at once", async () => {
  const world = cluster();
  const undo = installVirtualTime(world.timers, world.random);
  const finished = async <Result>(promise: Promise<Result>): Promise<Result> => {
    let isOver = false;
    const settled = promise.finally(() => (isOver = true));
    await Promise.all([settled, world.runAsyncUntil(() => isOver)]);
    return await settled;
  };
  try {
    const kv = libraryClient(world, new Process("client", world.timers), 2_000);
    await finished(kv.put("k", "before"));
    world.runFor(60_000);
    replace(timeSource, { monotonicMs: () => world.timers.now - 60_000 });
    await finished(kv.put("k", "after"));
    await finished(kv.close());
  } finally {
    undo();
  }
  expect(world.ask({ op: "get", key: "k" })).toMatchObject({ value: "after" });
});
