// A running client learns the new members of its cluster, also while it is idle.
import { expect, test } from "vitest";
import { SEED } from "../support/seed.ts";
import { COORDINATORS } from "./scenarios/leader-faults.ts";
import { withDefaults } from "./scripts/failovers.ts";
import { A, B, C, FIRST, KEY, ScriptedCluster, SECOND } from "./scripts/script.ts";
import { sleep } from "./workloads/application.ts";
import type { Message } from "./world/network.ts";
import type { World } from "./world/world.ts";

/** An operator's time between two steps. */
const STEP_MS = 6_000;

async function command(world: World, message: Message): Promise<void> {
  const answer = await new Promise((resolve) => world.request(message, resolve, world.leader?.process.name));
  expect(answer).toMatchObject({ status: "ok" });
}

async function replaceNodes(world: World): Promise<void> {
  for (const [index, old] of [A, B, C].entries()) {
    const address = `127.0.0.1:${5004 + index}`;
    world.addNode(address);
    await command(world, { op: "addnode", node: "DEF"[index], address });
    await command(world, { op: "removenode", node: "ABC"[index] });
    world.crashNode(old);
  }
}

const FIRST_STEPS: Readonly<Record<string, (world: World) => unknown>> = {
  "leads until the end": () => {},
  "has handed over": (world) => command(world, { op: "stepdown" }),
  "has died first": (world) => world.crashCoordinator(FIRST),
};

test.each(Object.entries(FIRST_STEPS))("every address changes, and the client's leader %s", async (_name, begin) => {
  const cluster = new ScriptedCluster(SEED, new Set(), {});
  const { world } = cluster;
  await withDefaults(cluster, async (kv) => {
    await begin(world);
    await sleep(STEP_MS);
    await replaceNodes(world);
    // The new coordinator gets a copy of this file.
    world.coordinators.get(FIRST)!.clusterFile = world.leader?.clusterFile;
    world.startCoordinator(COORDINATORS[2]);
    await sleep(STEP_MS);
    for (const old of [FIRST, SECOND]) world.crashCoordinator(old);
    await kv.put(KEY, "new");
    expect((await kv.get(KEY))?.text()).toBe("new");
  });
});
