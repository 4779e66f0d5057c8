// Clients that read from a quorum of the storage nodes, and ask the leader only for the placement
// of slots (Q1 to Q3). They cache the placement for a random time, so it is often stale. Their
// reads go into the history of all clients.
import { majority, tableOf } from "../../../shared/model/cluster-state.ts";
import { PARTITIONED_SEED_MIN, slotOf } from "../../../shared/model/hash.ts";
import type { HoldersAnswer } from "../../../shared/protocol/client-messages.ts";
import { FOUND_FIELDS, foundAt } from "../../../shared/protocol/compact.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import { equal, format, originOf } from "../../../shared/model/record.ts";
import { textOf } from "../../../shared/model/value.ts";
import { labelOf } from "./large-clients.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { between, pick, type Random } from "../world/random.ts";
import { RpcConnection, type World } from "../world/world.ts";
import { isOff } from "../mutants/switches.ts";

const EVERY_MS = 30;
/** How long the placement is cached: one of these times. */
const KEPT_MS = [50, 500, 3_000, 20_000];
const LAGS_MS_MAX = [15, 40];
/** Above every stamp. */
const STAMP_MAX = [2 ** 32 - 1, 0];

/** What a reader has found. The value is absent if it is null. */
export interface Reading {
  readonly value: string | null;
  readonly version: string;
}

/** Begins to record a read, and returns how it ends. */
export type BeginReading = (key: string, reader: number) => (found: Reading) => void;

type Holders = ReadonlyMap<number, { readonly stamp: readonly number[]; readonly members: readonly Member[] }>;
type Member = HoldersAnswer["members"][number];

export class QuorumReader {
  readonly #world: World;
  readonly #number: number;
  readonly #keys: readonly string[];
  readonly #begin: BeginReading;
  readonly #process: Process;
  readonly #random: Random;
  readonly #rpcs = new Map<string, RpcConnection>();
  /** What the node has answered to the `hello` of each connection. */
  readonly #incarnations = new WeakMap<RpcConnection, unknown>();
  #holders: Holders = new Map();
  #seed = 0;
  #askAgainAt = 0;
  #isOn = true;

  constructor(world: World, number: number, { keys, begin }: { keys: readonly string[]; begin: BeginReading }) {
    this.#world = world;
    this.#number = number;
    this.#keys = keys;
    this.#begin = begin;
    this.#process = new Process(`quorum reader ${number}`, world.timers);
    this.#process.start();
    this.#random = world.stream(this.#process.name);
  }

  start(): void {
    const { timers } = this.#world;
    const random = this.#random;
    timers.after(random() * 2 * EVERY_MS, () => {
      if (!this.#isOn) return;
      this.#askLeader();
      this.#read(pick(random, this.#keys) ?? "");
      this.start();
    });
  }

  stop(): void {
    this.#isOn = false;
  }

  /** An earlier release takes the slot from the whole key, and asks the wrong nodes (N12). */
  get #isOlder(): boolean {
    return this.#number % 2 === 0;
  }

  /** Any coordinator that believes to lead may answer, also an old one. */
  #askLeader(): void {
    const { coordinators, timers } = this.#world;
    const random = this.#random;
    if (timers.now < this.#askAgainAt) return;
    this.#askAgainAt = timers.now + (pick(random, KEPT_MS) ?? 0);
    this.#to(pick(random, [...coordinators.keys()]) ?? "").ask({ op: "holders" }, (answer) => {
      if (answer["status"] === "ok") this.#learn(answer as unknown as HoldersAnswer);
    });
  }

  #learn({ seed, members, placements, table = "" }: HoldersAnswer): void {
    const holders = new Map<number, { stamp: readonly number[]; members: readonly Member[] }>();
    tableOf(table).forEach((place, slot) => {
      const [epoch, number, ...holding] = placements[place] ?? [];
      if (epoch === undefined || number === undefined) return;
      holders.set(slot, { stamp: [epoch, number], members: holding.map((index) => members[index] as Member) });
    });
    this.#holders = holders;
    this.#seed = seed;
  }

  #to(address: string): RpcConnection {
    const known = this.#rpcs.get(address);
    if (known?.usable === true) return known;
    const rpc = new RpcConnection(this.#world.network, this.#process, address);
    this.#rpcs.set(address, rpc);
    return rpc;
  }

  /** Like the client library, it reads only on connections whose handshake is over (Q3). */
  #ready({ address, incarnation }: Member): RpcConnection | undefined {
    const rpc = this.#to(address);
    if (!this.#incarnations.has(rpc)) {
      this.#incarnations.set(rpc, undefined);
      rpc.ask({ op: "hello", versions: [2, 2] }, (answer) => this.#incarnations.set(rpc, answer["incarnation"]));
    }
    return this.#incarnations.get(rpc) === incarnation ? rpc : undefined;
  }

  /** Reads a key that has just been written. The replicas are asked at quite different moments. */
  readAfterWrite(key: string): void {
    // At the same instant, the reads would count as concurrent with the write.
    for (const lagMsMax of LAGS_MS_MAX) this.#process.after(0.001, () => this.#read(key, lagMsMax));
  }

  /** @param lagMsMax How long the reader may stall after its first request. */
  #read(key: string, lagMsMax = 0): void {
    this.#readLocally(key);
    const random = this.#random;
    const slot = slotOf(key, this.#isOlder ? this.#seed % PARTITIONED_SEED_MIN : this.#seed);
    const holders = this.#holders.get(slot);
    if (!holders) return;
    const rpcs = holders.members.flatMap((member) => this.#ready(member) ?? []);
    const needed = majority(holders.members.length);
    if (rpcs.length < needed) return;
    while (rpcs.length > needed) rpcs.splice(between(random, 0, rpcs.length - 1), 1);
    const end = this.#begin(key, this.#number);
    const [epoch, number] = isOff("Q2-stamp") ? STAMP_MAX : holders.stamp;
    const found: (ReadResult | undefined)[] = [];
    const ask = (rpc: RpcConnection): void =>
      rpc.ask({ op: "reads", reads: [slot, epoch, number, key, 0] }, (answer) => {
        found.push(foundIn(answer));
        if (found.length === needed) this.#compare(found, end);
      });
    const first = pick(random, rpcs);
    for (const rpc of rpcs) this.#process.after(rpc === first ? 0 : random() * lagMsMax, () => ask(rpc));
  }

  /** As the application of an embedded store does, for `get` and `getMany`. */
  #readLocally(key: string): void {
    const found = this.#world.ownNode?.readAlone(key, this.#process.now);
    if (found === undefined || (found && found.expiresAt !== 0 && found.expiresAt <= (found.time ?? Infinity))) return;
    const end = this.#begin(key, this.#number);
    const value = found && labelOf(textOf(found.value) ?? "");
    this.#process.after(0.001, () => end({ value, version: found?.version ?? "0.0" }));
  }

  #compare(found: readonly (ReadResult | undefined)[], end: (reading: Reading) => void): void {
    const [first] = found;
    const doesAgree = (one: ReadResult | undefined): boolean =>
      one !== undefined && first !== undefined && (equal(one.version, first.version) || isOff("Q1"));
    if (!first || !found.every(doesAgree)) return; // a real client asks the leader
    const value = first.value === null ? null : labelOf(textOf(first.value) ?? "");
    end({ value, version: format(originOf(first)) });
  }
}

/** Undefined if the node refuses, or if the value may have expired. */
export function foundIn(answer: Message): ReadResult | undefined {
  const { status, found, results, time } = answer;
  if (status !== "ok") return undefined;
  const isCompact = Array.isArray(found) && found.length === FOUND_FIELDS;
  const result = isCompact ? (foundAt(found, 0, false) as ReadResult) : (results as readonly ReadResult[])[0];
  if (result?.status !== "ok") return undefined;
  const { expiresAt } = result;
  return expiresAt === 0 || (typeof time === "number" && expiresAt > time) ? result : undefined;
}
