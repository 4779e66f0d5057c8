// What `nodes`, the log and a waiting coordinator say about a process that is not reached.
import { expect, test } from "vitest";
import type { NodeStatus } from "../../../../shared/protocol/answers/status.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";
import { A, B, C, FIRST, SECOND } from "../../../simulation/scripts/script.ts";
import { addMembers } from "../../../simulation/world/members.ts";
import { World } from "../../../simulation/world/world.ts";
import { adviceIn } from "../../../support/advice.ts";

simulateSlots(16);

function threeNodes(): { readonly world: World; readonly reasons: () => string[] } {
  const log: string[] = [];
  const world = new World(1, { trace: (text) => void log.push(text) });
  for (const address of [A, B, C]) world.addNode(address);
  world.startCoordinator();
  addMembers(world, 3);
  return { world, reasons: () => log.flatMap((line) => /cannot reach [^()]*\([a-z ]+\)/.exec(line) ?? []) };
}

function nodeB(world: World): NodeStatus | undefined {
  const nodes = world.ask({ op: "nodes" }, 60_000, world.leader?.process.name)["nodes"] as NodeStatus[];
  return nodes.find(({ id }) => id === "B");
}

const CAUSES: Readonly<Record<string, (world: World, node: string) => () => void>> = {
  refused(world, node) {
    world.crashNode(node);
    return () => world.startNode(node);
  },
  "no answer"({ network }, node) {
    network.block(FIRST, node);
    return () => network.heal();
  },
  "another node"({ network }, node) {
    const correct = network.misroute(node, C);
    for (const connection of network.connectionsOf(node)) connection.break();
    return correct;
  },
};

test.each(Object.keys(CAUSES))("%s: nodes shows the reason until its cause ends, and the log has it once", (reason) => {
  const { world, reasons } = threeNodes();
  const sentence = `cannot reach node B at ${B} (${reason})`;
  const end = CAUSES[reason]?.(world, B);
  world.runFor(4_000);
  for (let look = 0; look < 30; look++) {
    expect(nodeB(world)).toMatchObject({ unreachable: reason, problem: expect.stringContaining(sentence) });
    expect(nodeB(world)?.problem).not.toMatch(/removenode|empty/);
    world.runFor(130);
  }
  end?.();
  world.runFor(10_000);
  expect(nodeB(world)).toMatchObject({ state: "up" });
  expect(Object.keys(nodeB(world) ?? {}).filter((field) => /unreachable|problem/.test(field))).toEqual([]);
  expect(reasons()).toEqual([sentence]);
});

test("a handshake that times out keeps the reason, and does not log it again", () => {
  const { world, reasons } = threeNodes();
  CAUSES["another node"]?.(world, B);
  world.runFor(4_000);
  world.network.intercept = ({ from, message }) => (from === FIRST && message["op"] === "hello" ? "lost" : undefined);
  for (let look = 0; look < 40; look++) {
    expect(nodeB(world)).toMatchObject({ unreachable: "another node", keys: null, lastHeardMs: null });
    world.runFor(500);
  }
  world.network.intercept = undefined;
  world.runFor(10_000);
  expect(reasons()).toEqual([`cannot reach node B at ${B} (another node)`]);
});

test("a coordinator that waits for voters gives the reason for each", () => {
  const { world } = threeNodes();
  world.crashCoordinator();
  world.crashNode(B);
  world.network.misroute(C, A);
  world.startCoordinator();
  world.runFor(5_000);
  const { message } = world.ask({ op: "status" });
  expect(message).toContain(`cannot reach node B at ${B} (refused)`);
  expect(message).toContain(`cannot reach node C at ${C} (another node)`);
});

test("a standby logs once that it cannot reach the leader", () => {
  const { world, reasons } = threeNodes();
  world.network.block(SECOND, FIRST);
  world.startCoordinator(SECOND);
  world.runFor(10_000);
  expect(reasons()).toEqual([`cannot reach the leader at ${FIRST} (no answer)`]);
});

test("a standby logs nothing while its first connection to the leader is only slow", () => {
  const { world, reasons } = threeNodes();
  const connect = world.network.connect.bind(world.network);
  world.network.connect = (from, address, side) =>
    from.after(address === FIRST ? 2_000 : 0, () => connect(from, address, side));
  world.startCoordinator(SECOND);
  world.runFor(10_000);
  expect(reasons()).toEqual([]);
});

test("status says why the leader cannot reach a standby that follows it", () => {
  const { world } = threeNodes();
  const correct = world.network.misroute(SECOND, A);
  world.startCoordinator(SECOND);
  world.runFor(5_000);
  expect(world.ask({ op: "status" })["standbyProblem"]).toContain(`the standby at ${SECOND} (another node)`);
  correct();
  world.runFor(5_000);
  expect(world.ask({ op: "status" })).not.toHaveProperty("standbyProblem");
});

test("a new leader does not count what it has heard as a standby", () => {
  const { world } = threeNodes();
  world.startCoordinator(SECOND);
  world.runFor(60_000);
  world.nodes.get(B)?.process.pause();
  world.crashCoordinator(FIRST);
  world.runFor(8_000);
  expect(nodeB(world)).toMatchObject({ state: "down", lastHeardMs: null });
});

/** A blocked node is not down, because the others still reach it. */
const DOWN = ["refused", "another node"];
const PAIRS = DOWN.flatMap((ofA) => DOWN.map((ofB) => [ofA, ofB]));

test.each(PAIRS)("A: %s, B: %s. Only nodes that may have stopped are to be given up", (ofA, ofB) => {
  const { world } = threeNodes();
  CAUSES[ofA]?.(world, A);
  CAUSES[ofB]?.(world, B);
  world.runFor(6_000);
  const status = world.ask({ op: "status" });
  const nodes = status["nodes"] as NodeStatus[];
  expect(nodes.map(({ state, unreachable }) => unreachable && `${state}, ${unreachable}`)).toEqual([
    `down, ${ofA}`,
    `down, ${ofB}`,
    undefined,
  ]);
  expect(adviceIn(status).includes("lost for good")).toBe(![ofA, ofB].includes("another node"));
});

test("without a majority of the voters, the advice is recover, because no removal can run", () => {
  const { world } = threeNodes();
  for (const address of [B, C]) world.crashNode(address);
  world.runFor(10_000);
  const advice = adviceIn(world.ask({ op: "status" }));
  expect(advice).toMatch(/lost for good, .* recover --unsafe/);
  expect(advice).not.toContain("removenode");
});
