// W7, W12: random histories in which the data directories of all nodes are copied, and put back
// later. That of an only copy is also copied while it runs.
// A client, a live copy and a watch keep running, and a second watcher resumes from a saved cursor.
import fc from "fast-check";
import { expect, test } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import type { Change } from "../../shared/client/watches/watch.ts";
import { KvError } from "../../shared/errors.ts";
import { LONG } from "../support/long.ts";
import { listsJournals } from "./scripts/recovery.ts";
import { sleep } from "./workloads/application.ts";
import { libraryClient } from "./workloads/library-client.ts";
import { addMembers } from "./world/members.ts";
import type { Passing } from "./world/network.ts";
import { Process } from "./world/process.ts";
import type { SimulatedNode } from "./world/simulated-node.ts";
import { installVirtualTime } from "./world/virtual-time.ts";
import { World } from "./world/world.ts";
import { simulateSlots } from "./mutants/switches.ts";

type State = Record<string, string>;
const STEPS = ["put a", "put b", "delete a", "restart", "copy", "put back", "save cursor", "check"] as const;
const ONLY_COPY_STEPS = [...STEPS, "snapshot", "commit", "read-only commit"] as const;
type Step = (typeof ONLY_COPY_STEPS)[number];
type Topology = "three nodes" | "one node" | "embedded";

/** A client ignores a lower epoch for three seconds, and then backs off for up to one. */
const RECOVERY_MS = 8_000;

class History {
  readonly #world: World;
  readonly #kv: KvClient;
  #state: State = {};
  #values = 0;
  #backup: { readonly state: State; readonly disks: readonly SimulatedNode["disk"][] } | undefined;
  #saved: { readonly state: State; readonly cursor: string; mayExpire: boolean } | undefined;

  constructor(world: World) {
    this.#world = world;
    this.#kv = libraryClient(world, new Process("client", world.timers), 20_000);
  }

  async run(steps: readonly Step[]): Promise<void> {
    await using kv = this.#kv;
    using live = await kv.live({ parse: (entry) => entry.text() });
    using watch = kv.watch();
    const watched: State = {};
    void (async () => {
      for await (const change of watch) apply(watched, change);
    })();
    for (const step of [...steps, "check"] as const) {
      await this.#take(step);
      if (step !== "check") continue;
      await sleep(RECOVERY_MS);
      expect(Object.fromEntries(live), "the live copy").toEqual(this.#state);
      expect(watched, "the running watch").toEqual(this.#state);
      await this.#checkSavedCursor();
    }
  }

  async #take(step: Step): Promise<void> {
    const [verb, key = ""] = step.split(" ");
    if (step === "restart") this.#whileStopped(() => {});
    else if (step === "copy") this.#whileStopped(() => this.#copy());
    else if (step === "snapshot") this.#copy();
    else if (step === "commit") await this.#commit();
    else if (step === "read-only commit") await this.#kv.atomic().check("absent", null).commit();
    else if (step === "put back") this.#whileStopped(() => this.#putBack());
    else if (step === "save cursor") this.#saved = { ...(await this.#catchUp({})), mayExpire: false };
    else if (verb === "put") await this.#kv.put(key, (this.#state[key] = String(++this.#values)));
    else if (verb === "delete") await this.#kv.delete(key).then(() => delete this.#state[key]);
    await sleep(100); // a write is not sent on a connection that is about to be reported as lost
  }

  async #commit(): Promise<void> {
    const value = String(++this.#values);
    await this.#kv.atomic().put("a", value).put("c", value).commit();
    Object.assign(this.#state, { a: value, c: value });
  }

  #whileStopped(change: () => void): void {
    const world = this.#world;
    world.crashCoordinator();
    for (const address of world.nodes.keys()) world.crashNode(address);
    change();
    for (const address of world.nodes.keys()) world.startNode(address);
    world.startCoordinator();
  }

  #copy(): void {
    this.#backup = { state: { ...this.#state }, disks: [...this.#world.nodes.values()].map(({ disk }) => disk.copy()) };
  }

  #putBack(): void {
    if (!this.#backup) return;
    const { state, disks } = this.#backup;
    [...this.#world.nodes.values()].forEach((node, index) => (node.disk = disks[index]?.copy() ?? node.disk));
    this.#world.epochs.clear(); // they are won a second time
    this.#state = { ...state };
    if (this.#saved) this.#saved.mayExpire = true;
  }

  async #checkSavedCursor(): Promise<void> {
    if (!this.#saved) return;
    const { state, cursor, mayExpire } = this.#saved;
    try {
      expect((await this.#catchUp(state, cursor)).state, "the resumed watch").toEqual(this.#state);
    } catch (error) {
      if (!(error instanceof KvError && error.code === "CURSOR_EXPIRED" && mayExpire)) throw error;
    }
  }

  async #catchUp(known: State, since?: string): Promise<{ readonly state: State; readonly cursor: string }> {
    const state = { ...known };
    const watch = this.#kv.watch(since === undefined ? {} : { since });
    void watch.ready.then(
      () => watch.close(),
      () => {}, // the loop gets the error
    );
    for await (const change of watch) apply(state, change);
    return { state, cursor: watch.cursor ?? "" };
  }
}

function apply(state: State, { key, value }: Change): void {
  if (value === null) delete state[key];
  else state[key] = String(value);
}

async function play(
  steps: readonly Step[],
  without: readonly string[] = [],
  topology: Topology = "three nodes",
  intercept?: World["network"]["intercept"],
): Promise<void> {
  simulateSlots(4);
  const world = new World(1, { disabledRules: new Set(without), alone: topology === "embedded" });
  const ports = topology === "three nodes" ? [5001, 5002, 5003] : [5001];
  world.disks.canBeCopied = true;
  world.network.intercept = intercept;
  for (const port of ports) world.addNode(`127.0.0.1:${port}`);
  world.startCoordinator();
  addMembers(world, ports.length);
  const undo = installVirtualTime(world.timers, world.random);
  try {
    let isOver = false;
    const ended = new History(world).run(steps).finally(() => (isOver = true));
    await Promise.all([ended, world.runAsyncUntil(() => isOver, 600_000)]);
  } finally {
    undo();
  }
}

test("W7: watchers end with the cluster's state, and a cursor only expires if its history is lost", async () => {
  const some = fc.array(fc.constantFrom(...STEPS), { maxLength: 6, size: "max" });
  const histories = fc.tuple(some, some, some).map(([a, b, c]): Step[] => [...a, "copy", ...b, "put back", ...c]);
  await fc.assert(
    fc.asyncProperty(histories, (steps) => play(steps)),
    { numRuns: LONG ? 60 : 20 },
  );
});

test.each(["one node", "embedded"] as const)(
  "W12: the same holds for a snapshot of a running store: %s",
  async (topology) => {
    const some = fc.array(fc.constantFrom(...ONLY_COPY_STEPS), { maxLength: 5, size: "max" });
    const histories = fc.tuple(some, some, some).map(([a, b, c]): Step[] => [...a, "snapshot", ...b, "put back", ...c]);
    const holds = (without: readonly string[]) =>
      fc.asyncProperty(histories, (steps) => play(steps, without, topology));
    await fc.assert(holds([]), { numRuns: LONG ? 100 : 15 });
    const { errorInstance } = await fc.check(holds(["W12"]), { numRuns: 200, endOnFailure: true });
    expect(String(errorInstance)).toMatch(/the live copy|the running watch|the resumed watch/);
  },
);

test("without W7, a version that is given out twice hides a change", async () => {
  const steps: Step[] = ["copy", "put a", "save cursor", "check", "put back", "put a"];
  await play(steps);
  await expect(play(steps, ["W7"])).rejects.toThrow("the live copy");
});

test("W7: a running client recovers although the epoch has gone back", async () => {
  await play(["copy", "put a", "restart", "put a", "restart", "put b", "save cursor", "put back", "put a"]);
});

// Catch-up backs off while the journals are not recovered, so the new leader's first cursor comes
// later than its first change.
test.each<[string, Step[]]>([
  ["a put", ["put a", "put back"]],
  ["a new key", ["put b", "put back"]],
  ["a delete", ["delete a", "put back"]],
  ["a put whose version is issued again", ["put a", "put back", "put a"]],
])("W13: %s is lost before a cursor has covered it", async (_name, rest) => {
  const steps: Step[] = ["commit", "snapshot", "check", "copy", "put back", ...rest];
  const slowRecovery = (passing: Passing) => (listsJournals(passing) ? 300 : undefined);
  await play(steps, [], "one node", slowRecovery);
  await expect(play(steps, ["W13"], "one node", slowRecovery)).rejects.toThrow("the running watch");
});
