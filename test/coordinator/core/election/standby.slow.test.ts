// V4, C10: when a standby takes over, and when it does not. Runs on the simulated network.

import { describe, expect, test } from "vitest";
import { addMembers } from "../../../simulation/world/members.ts";
import type { Message } from "../../../simulation/world/network.ts";
import type { Process } from "../../../simulation/world/process.ts";
import { World, type WorldOptions } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

const FIRST = "127.0.0.1:7401";
const SECOND = "127.0.0.1:7402";
const THIRD = "127.0.0.1:7403";

function cluster(seed: number, nodes = 3, options: WorldOptions = {}): World {
  simulateSlots(64);
  const world = new World(seed, options);
  for (let index = 0; index < nodes; index++) world.addNode(`127.0.0.1:${5001 + index}`);
  world.startCoordinator();
  addMembers(world, nodes);
  world.startCoordinator(SECOND);
  world.runUntil(() => roleOf(world, SECOND) === "standby");
  world.runFor(1_000);
  return world;
}

function roleOf(world: World, address: string): string | undefined {
  return world.coordinators.get(address)?.core?.role;
}

test("a second coordinator becomes a standby, and status shows it", () => {
  const world = cluster(1);
  expect(world.ask({ op: "status" })).toMatchObject({ standbys: [SECOND] });
  expect(world.ask({ op: "get", key: "k" }, 5_000, SECOND)).toMatchObject({ code: "NOT_LEADER", leader: FIRST });
  world.runFor(20_000);
  expect(roleOf(world, FIRST)).toBe("leader");
});

test("V4: when the leader dies, the standby leads within a second and has every acknowledged write", () => {
  const world = cluster(2);
  expect(world.ask({ op: "put", key: "k", value: "kept" })).toMatchObject({ status: "ok" });
  const diedAt = world.timers.now;
  world.crashCoordinator();
  world.runUntil(() => roleOf(world, SECOND) === "leader", 5_000);
  expect(world.timers.now - diedAt).toBeLessThan(1_000);
  expect(world.ask({ op: "get", key: "k" }, 5_000, SECOND)).toMatchObject({ value: "kept" });
  world.startCoordinator(FIRST);
  world.runUntil(() => roleOf(world, FIRST) === "standby", 5_000);
});

test("V4: a standby that cannot reach the leader does not replace it while voters still get its heartbeats", () => {
  const world = cluster(3);
  const epochs = world.epochs.size;
  world.network.block(FIRST, SECOND);
  world.network.block(SECOND, FIRST);
  world.runFor(15_000);
  expect(roleOf(world, FIRST)).toBe("leader");
  expect(world.epochs.size).toBe(epochs);
});

test.each([
  ["receives nothing from its storage nodes", false, false],
  ["is cut off from its storage nodes", true, false],
  ["is cut off from its storage nodes, while etcd answers it", true, true],
])("C10: a standby takes over from a leader that %s", (_name, bothWays, etcd) => {
  const world = cluster(8, 3, { etcd });
  for (const node of world.nodes.keys()) {
    world.network.block(node, FIRST);
    if (bothWays) world.network.block(FIRST, node);
  }
  const cutAt = world.timers.now;
  world.runUntil(() => roleOf(world, SECOND) === "leader", 20_000);
  expect(world.timers.now - cutAt).toBeLessThan(3_000);
  expect(world.ask({ op: "put", key: "k", value: "new" }, 5_000, SECOND)).toMatchObject({ status: "ok" });
  world.network.heal();
  world.runUntil(() => roleOf(world, FIRST) === "standby", 5_000);
});

test("V4: the leader stays when the only storage node restarts, however long that takes", () => {
  for (let seed = 1; seed <= 6; seed++) {
    const world = cluster(seed, 1);
    const epochs = world.epochs.size;
    world.crashNode("127.0.0.1:5001");
    world.runFor(1_000 * seed);
    world.startNode("127.0.0.1:5001");
    world.runFor(3_000);
    expect(world.epochs.size, `seed ${seed}`).toBe(epochs);
    expect(world.ask({ op: "put", key: "k", value: "v" })).toMatchObject({ status: "ok" });
  }
});

/** From now on, every process is paused half of the time, for up to two seconds. */
function overload(world: World): void {
  const disturb = (process: Process): void => {
    const pauseMs = world.random() * 2_000;
    process.pause();
    world.timers.after(pauseMs, () => {
      process.resume();
      world.timers.after(1 + world.random() * 2 * pauseMs, () => disturb(process));
    });
  };
  for (const { process } of [...world.nodes.values(), ...world.coordinators.values()]) disturb(process);
}

test("V4: on a machine with far too much to do, the leader does not change back and forth", () => {
  let changes = 0;
  for (let seed = 1; seed <= 6; seed++) {
    const world = cluster(seed);
    const epochs = world.epochs.size;
    overload(world);
    world.runFor(240_000);
    changes += world.epochs.size - epochs;
  }
  expect(changes).toBeLessThan(14);
});

test("C10: a leader that was suspended finds its successor and steps down within a second", () => {
  const world = cluster(4);
  const zombie = world.coordinators.get(FIRST);
  zombie?.process.pause();
  world.runUntil(() => roleOf(world, SECOND) === "leader", 10_000);
  expect(world.ask({ op: "put", key: "k", value: "new" }, 5_000, SECOND)).toMatchObject({ status: "ok" });
  world.runFor(5_000);
  const wokenAt = world.timers.now;
  zombie?.process.resume();
  world.runUntil(() => roleOf(world, FIRST) === "standby", 5_000);
  expect(world.timers.now - wokenAt).toBeLessThan(1_000);
});

test("C10: without a majority of the voters operations wait and are then refused; with one they resume", () => {
  const world = cluster(5);
  for (const port of [5001, 5002]) world.nodes.get(`127.0.0.1:${port}`)?.process.pause();
  world.runFor(1_000);
  let held: unknown;
  world.request({ op: "put", key: "k", value: "held", timeoutMs: 5_000 }, (answer) => (held = answer["status"]));
  world.runFor(200);
  expect(held).toBeUndefined();
  for (const port of [5001, 5002]) world.nodes.get(`127.0.0.1:${port}`)?.process.resume();
  world.runUntil(() => held !== undefined, 3_000);
  expect(held).toBe("ok");
  for (const port of [5001, 5002]) world.nodes.get(`127.0.0.1:${port}`)?.process.pause();
  world.runFor(4_000);
  expect(world.ask({ op: "put", key: "k", value: "refused" })).toMatchObject({ code: "NO_LEADER", outcome: "failed" });
  expect(world.ask({ op: "get", key: "k", consistency: "one" })).toMatchObject({ status: "ok", stale: true });
});

test("V4: two standbys do not depose each other in turn while the voters' disks are slow", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const world = cluster(seed);
    world.startCoordinator(THIRD);
    world.runFor(1_000);
    world.disks.syncMsMax = 50;
    world.crashCoordinator();
    world.runFor(3_000);
    expect(world.leader).toBeDefined();
    expect(world.epochs.size, `seed ${seed}`).toBeLessThanOrEqual(3); // one for each coordinator
  }
});

test("stepdown hands over within 200 ms, and the old leader becomes a standby", () => {
  const world = cluster(16);
  const askedAt = world.timers.now;
  expect(world.ask({ op: "stepdown" })).toMatchObject({ status: "ok", leader: SECOND });
  world.runUntil(() => roleOf(world, SECOND) === "leader", 1_000);
  expect(world.timers.now - askedAt).toBeLessThan(200);
  world.runUntil(() => roleOf(world, FIRST) === "standby", 1_000);
  world.runFor(1_000);
  expect(world.ask({ op: "stepdown" }, 5_000, SECOND)).toMatchObject({ leader: FIRST });
});

test("stepdown without a standby is refused, and the leader continues", () => {
  const world = cluster(7);
  world.crashCoordinator(SECOND);
  world.runFor(3_000);
  expect(world.ask({ op: "stepdown" })).toMatchObject({ code: "NO_STANDBY" });
  expect(world.ask({ op: "put", key: "k", value: "v" })).toMatchObject({ status: "ok" });
});

function readvertise(world: World, address: string, advertise: string): void {
  world.crashCoordinator(address);
  Object.assign(world.coordinators.get(address) ?? {}, { advertise });
  world.runFor(3_000);
  world.startCoordinator(address);
}

test.each([
  ["an unused address", "127.0.0.1:7999", ["refused"]],
  ["the address of a node", "127.0.0.1:5001", ["another node"]],
  ["the address of another standby", THIRD, ["refused", "another node"]],
])("a standby that advertises %s is reported once per reason, and stepdown avoids it", (_, advertise, reasons) => {
  const lines: string[] = [];
  const world = cluster(17, 3, { trace: (line) => void lines.push(line) });
  readvertise(world, SECOND, advertise);
  for (const afterMs of [100, 5_000]) {
    world.runFor(afterMs);
    expect(world.ask({ op: "status" })).toMatchObject({ standbys: [] });
    expect(world.ask({ op: "stepdown" })).toMatchObject({
      code: "NO_STANDBY",
      message: expect.stringMatching(/cannot reach the standby at .* its --advertise/),
    });
  }
  world.startCoordinator(THIRD);
  world.runFor(5_000);
  expect(lines.flatMap((line) => /cannot reach the standby at \S+ \((.*?)\)/.exec(line)?.[1] ?? [])).toEqual(reasons);
  expect(world.ask({ op: "status" })).toMatchObject({ standbys: [THIRD] });
  expect(world.ask({ op: "stepdown" })).toMatchObject({ status: "ok" });
  world.runUntil(() => roleOf(world, THIRD) === "leader", 1_000);
});

test("a new leader does not hand over to a standby that it has not reached", () => {
  const world = cluster(19);
  readvertise(world, SECOND, "127.0.0.1:7999");
  world.startCoordinator(THIRD);
  for (let round = 0; round < 10; round++) {
    const [from, to] = round % 2 === 0 ? [FIRST, THIRD] : [THIRD, FIRST];
    world.runFor(500);
    expect(world.ask({ op: "stepdown" }, 5_000, from)).toMatchObject({ leader: to });
  }
});

test("the outcome of stepdown is unknown while the standby that was asked is stalled", () => {
  const world = cluster(20);
  world.network.intercept = ({ message }) => (message["takeover"] === true ? 1_050 : undefined);
  expect(world.ask({ op: "stepdown" })).toMatchObject({ code: "TIMEOUT", outcome: "unknown" });
  world.runUntil(() => roleOf(world, SECOND) === "leader", 1_000);
});

test("status omits a standby as soon as it has exited", () => {
  const world = cluster(23);
  world.crashCoordinator(SECOND);
  world.runFor(50);
  expect(world.ask({ op: "status" })).toMatchObject({ standbys: [] });
});

describe.each([
  ["is killed", (world: World, address: string) => world.crashCoordinator(address)],
  ["stalls", (world: World, address: string) => world.coordinators.get(address)?.process.pause()],
])("a standby that %s", (_, fail) => {
  test("before stepdown does not pause writes", () => {
    const world = cluster(24);
    fail(world, SECOND);
    let answer: Message | undefined;
    world.request({ op: "stepdown" }, (found) => (answer = found));
    expect(world.ask({ op: "put", key: "k", value: "v", timeoutMs: 100 })).toMatchObject({ status: "ok" });
    world.runUntil(() => answer !== undefined);
    expect(answer).toMatchObject({ code: "NO_STANDBY" });
  });

  test.each([
    [SECOND, THIRD],
    [THIRD, SECOND],
  ])("at %s is passed over for %s", (failed, healthy) => {
    const world = cluster(25);
    world.startCoordinator(THIRD);
    world.runFor(1_050);
    fail(world, failed);
    expect(world.ask({ op: "stepdown" })).toMatchObject({ leader: healthy });
  });

  test("at any message of a handover is named as the leader only if it has led", () => {
    const outcomes = new Set<unknown>();
    for (let messages = 1; !outcomes.has("ok"); messages++) {
      const world = cluster(26);
      const epochs = world.epochs.size;
      let sent = 0;
      world.network.intercept = ({ from }) => {
        if (from === SECOND && ++sent === messages) world.timers.after(0, () => fail(world, SECOND));
        return undefined;
      };
      const { status, code } = world.ask({ op: "stepdown" });
      outcomes.add(code ?? status);
      if (status === "ok") expect(world.epochs.size, `message ${messages}`).toBe(epochs + 1);
    }
    expect(outcomes).toContain("TIMEOUT");
  });
});

test("concurrent stepdowns all name the successor", () => {
  const world = cluster(21);
  const answers: Message[] = [];
  for (let count = 0; count < 3; count++) world.request({ op: "stepdown" }, (answer) => answers.push(answer));
  world.runUntil(() => answers.length === 3);
  expect(answers.map((answer) => answer["leader"])).toEqual([SECOND, SECOND, SECOND]);
});

test("a leader that is deposed during stepdown does not claim that there is no standby", () => {
  const world = cluster(22);
  for (const node of world.nodes.keys()) world.network.block(node, FIRST);
  world.runUntil(() => roleOf(world, SECOND) === "leader");
  world.timers.after(20, () => world.network.heal());
  expect(world.ask({ op: "stepdown" }, 5_000, FIRST)).toMatchObject({ code: "NOT_LEADER" });
});

test("a coordinator that advertises the leader's address says so", () => {
  const world = cluster(18);
  readvertise(world, SECOND, FIRST);
  world.runFor(11_000);
  expect(world.ask({ op: "get", key: "k" }, 5_000, SECOND)).toMatchObject({
    message: expect.stringContaining("--advertise"),
  });
});

test("all of ten nodes know the new leader within a second, even if every tenth message breaks its connection", () => {
  for (let seed = 1; seed <= 5; seed++) {
    const world = cluster(seed, 10);
    world.network.faults.breakage = 0.1;
    world.crashCoordinator();
    world.runUntil(() => roleOf(world, SECOND) === "leader", 30_000);
    const electedAt = world.timers.now;
    const known = new Set<string>();
    world.network.intercept = ({ from, message }) => {
      if (message["role"] === "node" && message["leader"] === SECOND) known.add(from);
      return undefined;
    };
    const ask = (): void => {
      for (const address of world.nodes.keys())
        world.request({ op: "hello", versions: [2, 2] }, () => undefined, address);
      world.timers.after(50, ask);
    };
    ask();
    world.runUntil(() => known.size === 10, 5_000);
    expect(world.timers.now - electedAt, `seed ${seed}`).toBeLessThan(1_000);
  }
});

test("a client gets an answer to its operation even if the leader hands over while it is being cancelled", () => {
  for (let afterMs = 0; afterMs <= 40; afterMs += 2) {
    const world = cluster(100 + afterMs, 2);
    world.addNode("127.0.0.1:5003");
    let answer: Message | undefined;
    world.request({ op: "addnode", node: "C", address: "127.0.0.1:5003" }, (found) => (answer = found));
    world.runFor(10);
    world.request({ op: "cancel", operation: "2" }, () => undefined);
    world.runFor(afterMs);
    world.request({ op: "stepdown" }, () => undefined);
    world.runUntil(() => answer !== undefined, 20_000);
    expect(["done", "cancelled", undefined]).toContain(answer?.["phase"]);
  }
});
