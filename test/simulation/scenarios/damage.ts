// Damages the disks of one or two nodes in different slots (N13), or of all in different keys (N14).
import type { ClusterState } from "../../../shared/model/cluster-state.ts";
import { highest, ZERO } from "../../../shared/model/record.ts";
import type { MemoryDisk } from "../../support/engine/memory-engine.ts";
import { damagedNodes } from "../checkers/damage.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";

/** Until the background scrub comes to the damage. */
const SCRUB_MS_MAX = 15_000;

/** Only while every slot has several copies and none is damaged, so that no key is lost. */
export function damageDisks(world: World, random: Random): void {
  const state = world.leader?.core?.state;
  if (!state || world.rejoining.size > 0 || damagedNodes(world).length > 0) return;
  const copies = Math.min(...state.slots.map(({ members }) => members.length));
  if (copies >= 3 && state.operations.length === 0 && chance(random, 0.5)) damageSlots(world, state, random);
  else if (copies >= 2) damageValues(world, state, random);
}

/** No disk has room for a copy, so only a repair by key helps. */
function damageValues(world: World, state: ClusterState, random: Random): void {
  const taken = new Set<string>();
  let slot: number | undefined;
  for (const { address } of state.members) {
    const disk = world.nodes.get(address)?.disk;
    if (!disk) continue;
    const intactIn = (each: number): string[] => keysIn(disk, each).filter((key) => !taken.has(key));
    const slots = [...state.slots.keys()].filter((each) => intactIn(each).length > 0);
    if (slots.length === 0) continue;
    if (slot === undefined || !slots.includes(slot) || chance(random, 0.5)) slot = pick(random, slots) as number;
    const first = pick(random, intactIn(slot));
    const keys = intactIn(slot).filter((key) => key === first || chance(random, 0.2));
    for (const key of keys) taken.add(key);
    world.trace(`the disk of ${address} damages values of slot ${slot}: ${keys.join(", ")}`);
    damage(disk, slot, keys, false);
    disk.damage.hasRoom = false;
    world.timers.after(random() ** 3 * SCRUB_MS_MAX, () => disk.damage.findAll());
  }
}

function damageSlots(world: World, state: ClusterState, random: Random): void {
  const addresses = state.members.map(({ address }) => address);
  const taken = new Set<number>();
  for (let count = chance(random, 0.3) ? 2 : 1; count > 0; count--) {
    const [address = ""] = addresses.splice(between(random, 0, addresses.length - 1), 1);
    const disk = world.nodes.get(address)?.disk;
    const slots = [...state.slots.keys()].filter((slot) => !taken.has(slot) && disk && keysIn(disk, slot).length > 0);
    if (!disk || slots.length === 0) return;
    const slot = pick(random, slots) as number;
    const isPage = chance(random, 0.6);
    const keys = isPage ? keysIn(disk, slot) : [pick(random, keysIn(disk, slot)) as string];
    taken.add(slot);
    world.trace(`the disk of ${address} damages ${isPage ? "a page" : "a value"} of slot ${slot}: ${keys.join(", ")}`);
    damage(disk, slot, keys, isPage);
    disk.damage.hasRoom = true;
    world.timers.after(random() * SCRUB_MS_MAX, () => disk.damage.findAll());
  }
}

export function damage(disk: MemoryDisk, slot: number, keys: readonly string[], isPage: boolean): void {
  const versions = disk
    .slot(slot)
    .page({ from: "" }, Infinity)
    .map(({ version }) => version);
  disk.damage.add(slot, keys, { newest: versions.reduce((a, b) => highest(a, b), ZERO), isPage });
}

/**
 * Two nodes with damaged pages wait for an operator. Here the errors of one turn out to be transient,
 * and the other one must then heal by itself. Damaged values get no help.
 */
export function leaveOneDamaged(world: World): void {
  const withPages = [...world.nodes.values()].filter(({ disk }) => disk.damage.hasPage);
  for (const { disk } of withPages.slice(1)) disk.damage.clear();
}

/**
 * The leader may drop one of two copies before it knows that the other one is damaged. That also
 * waits for an operator ("Stale copies" in docs/failures.md), and turns out to be transient.
 */
export function mendLastCopies(world: World): void {
  const { slots = [], members = [] } = world.leader?.core?.state ?? {};
  for (const { id, address } of members) {
    const isOnlyCopy = (slot: number): boolean => slots[slot]?.members.join() === id;
    const disk = world.nodes.get(address)?.disk;
    if (!disk?.damage.slots.some(isOnlyCopy)) continue;
    world.trace(`the disk of ${address} reads its only copies again`);
    disk.damage.clear();
  }
}

function keysIn(disk: MemoryDisk, slot: number): string[] {
  const entries = disk.control.slots[slot]?.role === "member" ? disk.slot(slot).page({ from: "" }, Infinity) : [];
  return entries.map(({ key }) => key);
}

/** A node finds its log damaged at a restart, also while slots are moving. */
export function damageLog(world: World, random: Random): void {
  const state = world.leader?.core?.state;
  const hasCopies = state?.slots.every(({ members }) => members.length >= 3) === true;
  if (!hasCopies || world.rejoining.size > 0 || damagedNodes(world).length > 0) return;
  restartWithDamagedLog(world, pick(random, state.members)?.address ?? "");
}

export function restartWithDamagedLog(world: World, address: string): void {
  const node = world.nodes.get(address);
  if (!node?.process.up) return;
  world.crashNode(address);
  world.trace(`the disk of ${address} damages its log`);
  node.disk.isLogDamaged = true;
  node.disk.damage.hasRoom = true;
  world.startNode(address);
}
