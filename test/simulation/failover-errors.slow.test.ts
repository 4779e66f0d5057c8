// Counts the errors that clients with default options get in a failover. Every other oracle accepts
// an unknown outcome. Here, each call must succeed, and be applied once.
import { describe, expect, test } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import { SEED } from "../support/seed.ts";
import { APPLICATION, secludeLeader, withDefaults } from "./scripts/failovers.ts";
import { FIRST, ScriptedCluster, SECOND } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import { type Caller, CALLS, EVERYDAY_CALLS } from "./workloads/everyday-calls.ts";
import { libraryClient } from "./workloads/library-client.ts";
import { Process } from "./world/process.ts";
import type { World } from "./world/world.ts";

const FAULT_AT_MS = 500;
/** These calls are in flight at the fault. The others are spread over the whole failover. */
const BURST = { calls: 12, ms: 8 };
const CALLING_MS = 3_500;

const FAULTS: Readonly<Record<string, (world: World) => void>> = {
  killed: (world) => world.crashCoordinator(FIRST),
  frozen: (world) => world.leader?.process.pause(),
  "cut off from its nodes": secludeLeader,
  stopped: (world) => {
    const { leader } = world;
    leader?.retire(() => {
      leader.stop();
      leader.process.after(50, () => world.crashCoordinator(FIRST));
    });
  },
};

/** The clients that make one kind of call. */
interface Group {
  readonly name: string;
  readonly clients: KvClient[];
  readonly callers: Caller[];
}

async function connectGroup(world: World, kind: string, size: number): Promise<Group> {
  const group: Group = { name: `${kind}, by ${size}`, clients: [], callers: [] };
  for (let client = 0; client < size; client++) {
    const root = libraryClient(world, new Process(`client ${client} of ${group.name}`, world.timers));
    const kv = root.prefix(`${group.name}:`);
    await kv.put("key", "value");
    group.clients.push(root);
    group.callers.push(await EVERYDAY_CALLS[kind]!(kv, client));
  }
  return group;
}

/** Makes the calls of a group, and closes it. */
async function problemsOf(world: World, { name, clients, callers }: Group): Promise<string[]> {
  const random = world.stream(name);
  const problems: string[] = [];
  const call = async (number: number): Promise<unknown> => {
    await sleep(number < BURST.calls ? FAULT_AT_MS - BURST.ms * random() : CALLING_MS * random());
    return await callers[number % callers.length]!.call(number).catch((error: Error) => {
      problems.push(error.message);
      return error;
    });
  };
  const results = await Promise.all(Array.from({ length: CALLS }, (_, number) => call(number)));
  const first = callers[0]!;
  const applied = first.applied ? await first.applied() : CALLS;
  if (applied !== CALLS) problems.push(`${applied} of ${CALLS} calls were applied`);
  if (first.isDistinct && new Set(results).size < CALLS) problems.push("two calls have the same result");
  for (const closable of [...callers, ...clients]) await closable.close?.();
  return problems.map((problem) => `${name}: ${problem}`);
}

async function expectNoProblems(cluster: ScriptedCluster, fault: (world: World) => void): Promise<void> {
  const { world } = cluster;
  const problems = await withDefaults(cluster, async () => {
    // docs/guarantees.md: a write that this leader refuses cannot follow a later, unknown one.
    const kinds = Object.keys(EVERYDAY_CALLS).filter((kind) => fault !== secludeLeader || !kind.endsWith("times out"));
    const groups = await Promise.all(kinds.flatMap((kind) => [1, 3].map((size) => connectGroup(world, kind, size))));
    world.timers.after(FAULT_AT_MS, () => fault(world));
    return (await Promise.all(groups.map((group) => problemsOf(world, group)))).flat();
  });
  expect(problems).toEqual([]);
  expect(world.leader?.process.name).toBe(SECOND);
}

describe.each(Object.entries(FAULTS))(`with the leader %s (seed ${SEED})`, (_name, fault) => {
  test("no everyday call fails, from one client or from three", () =>
    expectNoProblems(new ScriptedCluster(SEED, new Set(), { readCache: true }), fault));

  test("1,000 pending increments of one key are each applied once", async () => {
    const cluster = new ScriptedCluster(SEED, new Set(), { readCache: true });
    const results = await withDefaults(cluster, async (kv) => {
      const increment = (): Promise<unknown> => kv.increment("count").then(({ value }) => value, String);
      // The leader applies one half, whose answers are lost, and never gets the other.
      cluster.drop(({ from, to }) => from === FIRST && to === APPLICATION);
      const applied = Array.from({ length: 500 }, increment);
      await sleep(100);
      cluster.drop(({ from, to }) => from === APPLICATION && to === FIRST);
      const lost = Array.from({ length: 500 }, increment);
      await sleep(10);
      fault(cluster.world);
      return await Promise.all([...applied, ...lost]);
    });
    expect(results).toEqual(Array.from({ length: 1_000 }, (_, index) => index + 1));
  });
});
