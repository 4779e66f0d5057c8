// The cluster state: what all voters agree on. It has the members, the voters, who holds which
// slot, and the topology operations that are running, so that a new leader can continue them.
//
// A state never changes. Every change makes a new state with a new ballot. As text it usually has
// about 15 KB. Voters store that text without looking into it.

import { assert } from "../assert.ts";
import { KvError } from "../errors.ts";
import { SORTED_SEEDS } from "./hash.ts";
import { NODES_MAX, REPLICAS_MAX, SLOTS, VOTERS_MAX } from "../limits.ts";
import type { OperationChange } from "../protocol/client-messages.ts";
import type { ClusterId, Incarnation, NodeId, OwnerId, Stamp, Version } from "./record.ts";
import { fromBase64, toBase64 } from "./value.ts";

export interface Member {
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  readonly address: string;
  readonly weight: number;
  /** Where the node stands: a data centre, a rack. */
  readonly zone?: string;
  /** How many starts with `--accept-old-data` have expired all cursors (W7). */
  readonly oldDataAccepted?: number;
  /**
   * `joining`: its slots are still being copied. `draining`: its slots are leaving. `away`: it does
   * not answer, so slots that need it for writing do without it. `replaced`: it has not answered
   * for a long time, and its slots go to other nodes.
   */
  readonly state: "joining" | "up" | "draining" | "away" | "replaced";
}

/** A voter is a member, or a coordinator that keeps a vote in a file (V5). */
export interface Voter {
  /** Member id, or `coordinator:<uuid>` for a coordinator's record. */
  readonly id: string;
  readonly kind: "node" | "coordinator";
  /** For a member: its address when this state was made. */
  readonly address: string;
}

/** Who holds a slot, and since when. */
export interface Placement {
  readonly members: readonly NodeId[];
  readonly stamp: Stamp;
}

export interface TopologyOperation {
  readonly id: string;
  readonly change: OperationChange;
  /** Whether the cluster state already shows that it runs. */
  readonly begun: boolean;
  /** Slots that it has to move, as planned at its start. */
  readonly slotsTotal: number;
  /** For setreplica: the number to return to if it is cancelled. */
  readonly previousRf?: number;
}

/** The content of the cluster file: just enough to find the cluster again. */
export interface ClusterFile {
  readonly format: 1;
  readonly cluster: ClusterId;
  /** The last known addresses of nodes and voters. */
  readonly addresses: readonly string[];
  /** The data beside this file was copied from another cluster. Its nodes get new ids first. */
  readonly copied?: true;
}

export interface ClusterState {
  readonly cluster: ClusterId;
  /** For the hash that maps keys to slots. From `SORTED_SEEDS` on, keys can have two parts. */
  readonly seed: number;
  /** How many copies there should be. If there are fewer nodes, every node has one. */
  readonly rf: number;
  /** The leader that made this state, and its address for clients. */
  readonly leader: { readonly owner: OwnerId; readonly address: string };
  readonly members: readonly Member[];
  /** Empty if the state is kept in an etcd. */
  readonly voters: readonly Voter[];
  /** The first one runs, the others wait. */
  readonly operations: readonly TopologyOperation[];
  readonly nextOperation: number;
  /** One for each of the 4096 slots. */
  readonly slots: readonly Placement[];
  /** Deletes up to this version may have been forgotten (W4). Undefined: none. */
  readonly purged?: Version;
  /** Whether there may be open transactions, which a new leader has to look for (T7). */
  readonly journals?: true;
  /** The random names of the latest epochs (W7). Older coordinators pass them on unread. */
  readonly timelines?: readonly (readonly [epoch: number, timeline: string])[];
}

/** How many copies there are with so many nodes. */
export function effectiveCopies(rf: number, nodes: number): number {
  return Math.min(rf, nodes);
}

export function memberOf(state: ClusterState, id: string): Member | undefined {
  return state.members.find((member) => member.id === id);
}

/** Whether the cluster does without this member for now. */
export function isAbsent(member: Member | undefined): boolean {
  return member?.state === "away" || member?.state === "replaced";
}

/** The size of a majority. */
export function votesNeeded(voters: readonly unknown[]): number {
  return majority(voters.length);
}

/**
 * Whose answers a leader needs to keep leading (C10): the voters. If there are none, the members.
 */
export function confirmersOf({
  voters,
  members,
}: ClusterState): readonly { readonly id: string; readonly address: string }[] {
  return voters.length > 0 ? voters : members;
}

/** The same state, with other members for some slots. */
export function withPlacements(state: ClusterState, changed: ReadonlyMap<number, Placement>): ClusterState {
  return { ...state, slots: state.slots.map((placement, slot) => changed.get(slot) ?? placement) };
}

/**
 * Texts of the current states. Making one takes milliseconds, and slots may be held meanwhile (M4).
 */
const TEXTS = new WeakMap<ClusterState, string>();

/**
 * Programs of the first releases read format 2 only. `purged` and `journals` need format 4, keys in
 * two parts and zones format 5. A running cluster writes a format once every coordinator can read
 * it.
 */
const FORMAT_FIRST = 2;
/** For deletes that are forgotten, transactions and watches. */
export const FORMAT_PURGED = 4;
export const STATE_FORMAT = 5;

function formatOf({ seed, members, operations, journals, purged }: Omit<ClusterState, "slots">): number {
  const hasZones =
    members.some(({ zone }) => zone !== undefined) || operations.some(({ change }) => change.op === "zones");
  if (seed >= SORTED_SEEDS || hasZones) return STATE_FORMAT;
  return journals || purged ? FORMAT_PURGED : FORMAT_FIRST;
}

/** A placement as text: the stamp, and the members as indices. */
type PlacementRow = readonly [epoch: number, n: number, ...members: number[]];

/** The text has these fields instead of `slots`. */
interface Encoded extends Omit<ClusterState, "slots"> {
  readonly format: number;
  /** For each slot, the index of its placement: 16 bits each, as base64. */
  readonly table: string;
  readonly placements: readonly PlacementRow[];
}

/** The state as text, for voters. */
export function encodeState(state: ClusterState): string {
  const known = TEXTS.get(state);
  if (known !== undefined) return known;
  const { slots, ...rest } = state;
  const encoded: Encoded = { format: formatOf(rest), ...rest, ...encodeSlots(state.members, slots) };
  const text = JSON.stringify(encoded);
  TEXTS.set(state, text);
  return text;
}

/**
 * The inverse of `encodeState`.
 * @throws KvError UNSUPPORTED_PROTOCOL for a newer format; BAD_REQUEST for anything that is no
 *   state
 */
export function decodeState(text: string): ClusterState {
  let parsed: Encoded;
  try {
    parsed = JSON.parse(text) as Encoded;
  } catch (error) {
    throw new KvError("BAD_REQUEST", `cluster state: not JSON (${String(error)})`);
  }
  const { format, table, placements, ...rest } = parsed;
  if (format < FORMAT_FIRST || format > STATE_FORMAT)
    throw new KvError("UNSUPPORTED_PROTOCOL", `cluster state has format ${String(format)}: upgrade this program`);
  if (typeof table !== "string" || !Array.isArray(placements))
    throw new KvError("BAD_REQUEST", "cluster state: no slot table");
  return { ...rest, slots: decodeSlots(rest.members, placements, tableOf(table)) };
}

function encodeSlots(members: readonly Member[], slots: readonly Placement[]): Pick<Encoded, "table" | "placements"> {
  const placeOf = new Map(members.map(({ id }, place) => [id, place]));
  const numbers = new Map<string, number>();
  const placements: PlacementRow[] = [];
  const table = slots.map(({ members: ids, stamp }) => {
    const name = `${stamp[0]}.${stamp[1]} ${ids.join(" ")}`;
    let number = numbers.get(name);
    if (number === undefined) {
      number = placements.length;
      numbers.set(name, number);
      placements.push([...stamp, ...ids.map((id) => placeAmong(placeOf, id))]);
    }
    return number;
  });
  return { placements, table: tableText(table) };
}

/** One number for each slot, in 16 bits as base64. */
export function tableText(numbers: readonly number[]): string {
  const bytes = new Uint8Array(2 * numbers.length);
  numbers.forEach((number, slot) => {
    bytes[2 * slot] = number >> 8;
    bytes[2 * slot + 1] = number;
  });
  return toBase64(bytes);
}

/** The inverse of `tableText`. @throws KvError BAD_REQUEST */
export function tableOf(text: string): number[] {
  const bytes = bytesOf(text);
  return Array.from(
    { length: bytes.length / 2 },
    (_, slot) => ((bytes[2 * slot] ?? 0) << 8) | (bytes[2 * slot + 1] ?? 0),
  );
}

function placeAmong(places: ReadonlyMap<NodeId, number>, id: NodeId): number {
  const place = places.get(id);
  assert(place !== undefined, "the slot table names members");
  return place;
}

function decodeSlots(members: readonly Member[], rows: readonly PlacementRow[], table: readonly number[]): Placement[] {
  const placements = rows.map(([epoch, n, ...ids]): Placement => ({
    stamp: [epoch, n],
    members: ids.map((place) => memberAt(members, place)),
  }));
  return table.map((number) => {
    const placement = placements[number];
    if (!placement) throw new KvError("BAD_REQUEST", "cluster state: the slot table names an unknown placement");
    return placement;
  });
}

function memberAt(members: readonly Member[], place: number): NodeId {
  const member = members[place];
  if (!member) throw new KvError("BAD_REQUEST", "cluster state: the slot table names an unknown member");
  return member.id;
}

function bytesOf(table: string): Uint8Array {
  try {
    return fromBase64(table);
  } catch (error) {
    throw new KvError("BAD_REQUEST", `cluster state: the slot table is no Base64 (${String(error)})`);
  }
}

/** States that were checked before: checking one takes a millisecond. */
const SOUND = new WeakSet<ClusterState>();

/** Checks everything that must be true of a state. If it is not, that is our own bug. */
export function assertState(state: ClusterState): void {
  if (SOUND.has(state)) return;
  const ids = new Set(state.members.map(({ id }) => id));
  assert(ids.size === state.members.length && ids.size <= NODES_MAX, "members are distinct and within the limit");
  assert(state.slots.length === SLOTS, "every slot has a placement");
  assert(state.voters.length <= VOTERS_MAX + 1, "voters within the limit");
  assert(state.rf >= 1 && state.rf <= REPLICAS_MAX, "copies within the limit");
  for (const { members } of state.slots) {
    const distinct = members.every((id, place) => members.indexOf(id) === place);
    assert(members.length >= 1 && distinct, "a slot has distinct members");
    for (const id of members) assert(ids.has(id), "a slot's member is a member of the cluster");
  }
  SOUND.add(state);
}

// Sizes of quorums. Reads and writes use the same majority, so any two of them share a replica.

/**
 * How many replicas a write or a quorum read needs: more than half.
 * @param replicas Number of replicas. At least 1.
 * @see Gifford 1979, "Weighted Voting for Replicated Data"
 */
export function majority(replicas: number): number {
  return Math.floor(replicas / 2) + 1;
}

/** How many members have to be sealed, so that the others cannot make a quorum (M2). */
export function sealQuorum(replicas: number): number {
  return replicas - majority(replicas) + 1;
}
