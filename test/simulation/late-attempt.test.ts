// A put is delayed. Its client sends it again to the next leader, which applies it. Then the first
// leader leads again, and the delayed put arrives there. It must not be applied a second time (C8).
import { expect, test } from "vitest";
import { addMembers } from "./world/members.ts";
import { Process } from "./world/process.ts";
import { RpcConnection, World, type Message } from "./world/world.ts";
import { simulateSlots } from "./mutants/switches.ts";

const FIRST = "127.0.0.1:7401";
const SECOND = "127.0.0.1:7402";

test("C8: a write that was sent to an earlier leadership of the same process is refused", () => {
  simulateSlots(8);
  const world = new World(1);
  for (const port of [5001, 5002, 5003]) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator(FIRST);
  addMembers(world, 3);
  world.startCoordinator(SECOND);
  world.runUntil(() => world.coordinators.get(SECOND)?.core?.role === "standby");

  const client = new Process("client", world.timers);
  client.start();
  const rpc = new RpcConnection(world.network, client, FIRST);
  let welcome: Message | undefined;
  rpc.ask({ op: "hello", versions: [2, 2] }, (answer) => (welcome = answer));
  world.runUntil(() => welcome !== undefined);
  const firstEpoch = Number(welcome?.["epoch"]);

  // The connection stays open, but nothing from the client gets through.
  world.network.block("client", FIRST);
  const write = { op: "put", key: "k", value: "first", operation: "client:1" };
  let late: Message | undefined;
  rpc.ask(write, (answer) => (late = answer));

  handOver(world, FIRST, SECOND);
  expect(world.ask({ ...write, firstEpoch }, 60_000, SECOND)).toMatchObject({ status: "ok" });
  expect(world.ask({ op: "put", key: "k", value: "second" }, 60_000, SECOND)).toMatchObject({ status: "ok" });
  handOver(world, SECOND, FIRST);

  world.network.heal();
  world.runFor(5_000);
  expect(world.ask({ op: "get", key: "k" })).toMatchObject({ value: "second" });
  expect(late).toMatchObject({ status: "error", code: "NOT_LEADER", leader: FIRST });
});

/** Tries again until the leader knows its standby. */
function handOver(world: World, from: string, to: string): void {
  while (world.ask({ op: "stepdown" }, 60_000, from)["status"] !== "ok") world.runFor(100);
  world.runUntil(() => world.leader?.process.name === to);
}
