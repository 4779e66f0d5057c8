// Builds the cluster of a disaster, lets it work, and then strikes it.
import { assert } from "../../../shared/assert.ts";
import { votesNeeded } from "../../../shared/model/cluster-state.ts";
import { pick } from "../world/random.ts";
import { type CoordinatorFate, type Disaster, keepsOwnDisk, type NodeFate, ROUNDS } from "./disaster.ts";
import type { Ledger } from "./ledger.ts";
import { COORDINATORS, type Disk, Site } from "./site.ts";

/** Longer than the voters take to record a node's position (N11). */
const ROUND_MS = 2_500;
/** With two copies, the leader has dropped a dead node by then (M11). */
const DROPPED_MS = 15_000;

export interface MislaidDisk {
  readonly fate: NodeFate;
  readonly address: string;
  readonly disk: Disk;
}

export interface Aftermath {
  readonly mislaid: readonly MislaidDisk[];
  /** Disks of other clusters, each with the length of its log. */
  readonly foreign: ReadonlyMap<Disk, number>;
  /** Whether nodes were started with `--accept-old-data`, because the manual asks for that. */
  readonly hasAcceptedOldData: boolean;
}

interface Victim {
  readonly fate: NodeFate;
  readonly address: string;
  snapshot?: Disk;
}

export function strike(site: Site, ledger: Ledger, disaster: Disaster): Aftermath {
  const victims = build(site, disaster);
  work(site, ledger, disaster, victims);
  const isNoticed = areOldCopiesNoticed(site, disaster);
  const struck = victims.filter(({ fate }) => !keepsOwnDisk(fate));
  const own = struck.map(({ fate, address }) => ({ fate, address, disk: site.node(address).disk }));
  for (const { fate, disk } of own) if (fate.ownDisk !== "unmounted") site.atHand.delete(disk);
  for (const victim of victims) strikeNode(site, victim, disaster, isNoticed);
  for (const [index, fate] of disaster.coordinators.entries()) strikeCoordinator(site, COORDINATORS[index]!, fate);
  const foreign = struck.filter(({ fate }) => fate.place === "foreign").map(({ address }) => site.node(address).disk);
  if (struck.some(({ fate }) => fate.place === "old")) site.world.epochs.clear(); // no process may remember them
  return {
    mislaid: own.filter(({ fate }) => fate.ownDisk === "mislaid"),
    foreign: new Map(foreign.map((disk) => [disk, disk.position])),
    hasAcceptedOldData: !isNoticed && struck.some(({ fate }) => fate.place === "old" && fate.ownDisk !== "unmounted"),
  };
}

function build(site: Site, { nodes, copies, coordinators }: Disaster): Victim[] {
  const { world } = site;
  const must = (message: Readonly<Record<string, unknown>>): void =>
    assert(world.ask(message)["status"] === "ok", `${JSON.stringify(message)} succeeds`);
  world.disks.canBeCopied = true;
  site.startCoordinator(COORDINATORS[0]);
  const victims = nodes.map((fate, index) => {
    const address = site.addMachine();
    site.startNode(address, undefined);
    must({ op: "addnode", node: fate.id, address });
    if (index === 0) must({ op: "setreplica", rf: copies });
    return { fate, address };
  });
  site.cluster = site.coordinator(COORDINATORS[0]).clusterFile?.cluster;
  if (coordinators.length > 1) site.startCoordinator(COORDINATORS[1], victims[0]!.address);
  world.runFor(ROUND_MS);
  return victims;
}

function work(site: Site, ledger: Ledger, { lagging, hasElections }: Disaster, victims: readonly Victim[]): void {
  const { world } = site;
  for (let round = 1; round < ROUNDS; round++) {
    ledger.writeAll();
    world.runFor(ROUND_MS);
    for (const victim of victims) {
      if (victim.fate.snapshotRound === round) victim.snapshot = site.node(victim.address).disk.copy();
    }
    if (!hasElections) continue;
    site.startCoordinator(world.leader?.process.name ?? COORDINATORS[0]);
    world.runUntil(() => world.leader !== undefined);
    world.runFor(ROUND_MS);
  }
  for (const { address } of victims.filter(({ fate }) => fate.id === lagging)) {
    world.crashNode(address);
    world.runFor(DROPPED_MS);
  }
  ledger.writeAll();
  world.runFor(ROUND_MS);
}

/** False in the cases of "What the safety net misses" in docs/internals/recovery.md. */
function areOldCopiesNoticed({ world }: Site, { nodes, coordinators, lagging }: Disaster): boolean {
  const voters = world.leader?.core?.state?.voters;
  if (!voters) return false;
  if (coordinators.length === 1 && coordinators[0] === "intact") return true;
  const voting = nodes.filter(({ id }) => voters.some((voter) => voter.id === id));
  const unaware = voting.filter(({ id, place }) => place === "old" || id === lagging);
  const isWitness = (node: NodeFate): boolean =>
    !unaware.includes(node) && (keepsOwnDisk(node) || node.ownDisk === "unmounted");
  return unaware.length < votesNeeded(voters) && voting.some(isWitness);
}

function strikeNode(site: Site, { fate, address, snapshot }: Victim, disaster: Disaster, isNoticed: boolean): void {
  const node = site.node(address);
  const join = disaster.nodesJoin ? { id: fate.id } : undefined;
  switch (fate.place) {
    case "intact":
      if (!node.process.up) site.startNode(address, node.disk, { join });
      return;
    case "stopped":
    case "nothing":
      return site.world.crashNode(address);
    case "blank":
      return site.startNode(address, undefined, { join });
    case "foreign":
      return site.startNode(address, foreignDisk(site, fate.id), { join });
    case "old":
      assert(snapshot !== undefined, "each node has a snapshot");
      snapshot.isCopy = false; // or the simulator itself would start it with `--restored`
      site.oldCopies.add(snapshot);
      if (isNoticed) return site.startNode(address, snapshot, { join });
      // The manual asks for the newest data, or else for the option.
      if (fate.ownDisk === "unmounted") return site.world.crashNode(address);
      return site.startNode(address, snapshot, { join, acceptsOldData: true });
  }
}

/** That of a node with the same id in another cluster. */
function foreignDisk({ world, options }: Site, id: string): Disk {
  const site = new Site(Math.floor(world.random() * 2 ** 31), { disabledRules: options.disabledRules ?? new Set() });
  const address = site.addMachine();
  site.startNode(address, undefined);
  site.startCoordinator(COORDINATORS[0]);
  site.world.ask({ op: "addnode", node: id, address });
  site.world.ask({ op: "put", key: "theirs", value: "1" });
  return site.node(address).disk;
}

function strikeCoordinator(site: Site, address: string, fate: CoordinatorFate): void {
  if (fate === "intact") return;
  if (fate === "stopped") return site.world.crashCoordinator(address);
  site.loseFiles(address);
  if (fate === "blank") return site.startCoordinator(address);
  // Without a node of the cluster, `--join` fails.
  const running = [...site.world.nodes].filter(
    ([, { process, disk }]) => process.up && disk.control.identity.cluster === site.cluster,
  );
  const via = fate === "joined" ? pick(site.world.random, running) : undefined;
  if (via) site.startCoordinator(address, via[0]);
}
