// Clients that read from a quorum of the storage nodes, and ask the leader only who holds the slots
// (Q1 to Q3). They keep what they have heard for a random time, so it is often out of date. What
// they read goes into the history of all clients.
import { majority, tableOf } from "../../../shared/model/cluster-state.ts";
import { SORTED_SEEDS, slotOf } from "../../../shared/model/hash.ts";
import type { HoldersAnswer } from "../../../shared/protocol/client-messages.ts";
import { FOUND_FIELDS, foundAt } from "../../../shared/protocol/compact.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import { equal, format, originOf } from "../../../shared/model/record.ts";
import { textOf } from "../../../shared/model/value.ts";
import { labelOf } from "./large-clients.ts";
import type { Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { between, pick } from "../world/random.ts";
import { Asking, type World } from "../world/world.ts";

const EVERY_MS = 30;
/** Who holds the slots is asked again after one of these times. */
const KEPT_MS = [50, 500, 3_000, 20_000];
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
  answered = 0;
  readonly #world: World;
  readonly #number: number;
  readonly #keys: readonly string[];
  readonly #begin: BeginReading;
  readonly #disabledRules: ReadonlySet<string>;
  readonly #process: Process;
  readonly #askings = new Map<string, Asking>();
  #holders: Holders = new Map();
  #seed = 0;
  #askAgainAt = 0;
  #isOn = true;

  constructor(
    world: World,
    number: number,
    {
      keys,
      begin,
      disabledRules,
    }: { keys: readonly string[]; begin: BeginReading; disabledRules: ReadonlySet<string> },
  ) {
    this.#world = world;
    this.#number = number;
    this.#keys = keys;
    this.#begin = begin;
    this.#disabledRules = disabledRules;
    this.#process = new Process(`quorum reader ${number}`, world.timers);
    this.#process.start();
  }

  start(): void {
    const { timers, random } = this.#world;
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
    const { coordinators, random, timers } = this.#world;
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

  #to(address: string): Asking {
    const known = this.#askings.get(address);
    if (known?.usable === true) return known;
    const asking = new Asking(this.#world.network, this.#process, address);
    this.#askings.set(address, asking);
    return asking;
  }

  #read(key: string): void {
    const { random } = this.#world;
    const slot = slotOf(key, this.#isOlder ? this.#seed % SORTED_SEEDS : this.#seed);
    const holders = this.#holders.get(slot);
    if (!holders) return;
    const members = [...holders.members];
    const needed = majority(members.length);
    while (members.length > needed) members.splice(between(random, 0, members.length - 1), 1);
    const end = this.#begin(key, this.#number);
    const [epoch, number] = this.#disabledRules.has("Q2-stamp") ? STAMP_MAX : holders.stamp;
    const found: (ReadResult | undefined)[] = [];
    for (const { address, incarnation } of members) {
      const asking = this.#to(address);
      let isRight = false;
      asking.ask({ op: "hello", versions: [2, 2] }, (answer) => (isRight = answer["incarnation"] === incarnation));
      asking.ask({ op: "reads", reads: [slot, epoch, number, key, 0] }, (answer) => {
        found.push(isRight ? foundIn(answer) : undefined);
        if (found.length === needed) this.#compare(found, end);
      });
    }
  }

  #compare(found: readonly (ReadResult | undefined)[], end: (reading: Reading) => void): void {
    const [first] = found;
    const doesAgree = (one: ReadResult | undefined): boolean =>
      one !== undefined && first !== undefined && (equal(one.version, first.version) || this.#disabledRules.has("Q1"));
    if (!first || !found.every(doesAgree)) return; // a real client asks the leader
    this.answered++;
    const value = first.value === null ? null : labelOf(textOf(first.value) ?? "");
    end({ value, version: format(originOf(first)) });
  }
}

/** Undefined if the node refuses, or if the value may have expired. */
function foundIn(answer: Message): ReadResult | undefined {
  const { status, found, results, time } = answer;
  if (status !== "ok") return undefined;
  const isCompact = Array.isArray(found) && found.length === FOUND_FIELDS;
  const result = isCompact ? (foundAt(found, 0, false) as ReadResult) : (results as readonly ReadResult[])[0];
  if (result?.status !== "ok") return undefined;
  const { expiresAt } = result;
  return expiresAt === 0 || (typeof time === "number" && expiresAt > time) ? result : undefined;
}
