// Heals storage nodes whose files are damaged (N13), one at a time. Single keys are repaired first
// (damaged-keys.ts), which is usually enough.
//
// A damaged node may still have the only intact copy of other keys. So the other nodes scrub first.
// Only if they cover each of its slots, it is ordered to start empty. It then joins like a node that
// has lost its disk (requests/rejoin.ts), and keeps its old files until it has a new copy.

import { type Coroutine, run, sleep, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { sealQuorum, votesNeeded } from "../../../shared/model/cluster-state.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { VerifiedNode, VerifyAnswer } from "../../../shared/protocol/answers/repair.ts";
import type { Epoch } from "../epoch.ts";
import type { Tone } from "../notices.ts";
import type { Peer } from "../replicas/peers.ts";
import { DamagedKeys } from "./damaged-keys.ts";
import { type Scrubbed, scrubNow } from "./scrubs.ts";

const CHECK_MS = 500;
/** Longer than a healing node is missing from the members, between its removal and its return. */
const SETTLED_MS = 3_000;
/** Each attempt makes the other nodes read their whole tables. */
const BACKOFF_MS = { min: 1_000, max: 600_000 };
/** Addresses that a healing node keeps, in case the leader changes. */
const SEEDS_MAX = 8;

const HEALS = "It heals from the other replicas";
const SEE_MANUAL = 'See "A damaged table" in docs/failures.md';

type VerifyProgress = Omit<VerifyAnswer, "id" | "status" | "done">;

export class Healing {
  readonly #epoch: Epoch;
  readonly #voterAnswers: (id: string) => boolean;
  readonly #notice: (text: string, tone?: Tone) => void;
  readonly #keys: DamagedKeys;
  /** Since when no topology operation has run, and the members have been the same. */
  #settled: { readonly since: number; readonly members: string };
  /** The node whose order may still be on its way. No other gets one meanwhile. */
  #ordered: Peer | undefined;
  /** Why the last attempt has failed. */
  #failure: string | undefined;
  readonly #announced = new WeakSet<Peer>();
  #isVerifying = false;

  constructor(epoch: Epoch, voterAnswers: (id: string) => boolean, notice: (text: string, tone?: Tone) => void) {
    this.#epoch = epoch;
    this.#voterAnswers = voterAnswers;
    this.#notice = notice;
    this.#keys = new DamagedKeys(epoch, notice);
    this.#settled = { since: epoch.timers.now, members: "" };
  }

  /** Runs until the leadership ends. */
  *run(): Coroutine<void> {
    const { timers, active } = this.#epoch;
    let [retryAt, backoffMs] = [0, BACKOFF_MS.min];
    run(this.#keys.run());
    while (active()) {
      yield* wait(sleep(timers, timers.untilBeat(CHECK_MS)));
      const peer = this.#next();
      if (!peer || timers.now < retryAt) continue;
      this.#failure = yield* this.#heal(peer);
      retryAt = timers.now + backoffMs;
      backoffMs = this.#failure === undefined ? BACKOFF_MS.min : Math.min(2 * backoffMs, BACKOFF_MS.max);
    }
  }

  /** The command `verify`. */
  *verify(progress: (so: VerifyProgress) => void): Coroutine<VerifyProgress | KvError> {
    if (this.#isVerifying) return new KvError("OVERLOADED", "verify is already running. Wait until it ends");
    this.#isVerifying = true;
    const peers = this.#epoch.peers.all();
    let latest = { slotsChecked: 0, slotsTotal: peers.length * SLOTS };
    progress(latest);
    const scrubbed = yield* scrubNow(this.#epoch, peers, (slotsChecked) =>
      progress((latest = { ...latest, slotsChecked })),
    );
    this.#isVerifying = false;
    if (!this.#epoch.active())
      return new KvError("NOT_LEADER", "this coordinator is no longer the leader. Run verify again");
    const resultOf = ({ peer, damage, failure }: Scrubbed): VerifiedNode => {
      const { id } = peer;
      if (damage) return { id, result: "damaged", damage: damage.text, problem: this.outlook(peer, scrubbed) };
      return failure === undefined ? { id, result: "intact" } : { id, result: "unchecked", problem: `it ${failure}` };
    };
    return { ...latest, nodes: scrubbed.map(resultOf) };
  }

  /** For operators: what happens to a damaged node. */
  outlook(peer: Peer, scrubbed: readonly Scrubbed[] = []): string {
    return this.#obstacle(peer, scrubbed) ?? (this.#failure === undefined ? HEALS : `${HEALS}, but ${this.#failure}`);
  }

  /** The node to heal now. */
  #next(): Peer | undefined {
    const { timers, peers, state } = this.#epoch;
    const members = state.members.map(({ incarnation }) => incarnation).join();
    // An operation may be waiting for a node that cannot open its directory.
    const isBusy = state.operations.length > 0 && !peers.all().some(({ isUnopened }) => isUnopened);
    if (isBusy || members !== this.#settled.members) this.#settled = { since: timers.now, members };
    const damaged = peers.all().filter(({ damage }) => damage !== undefined);
    for (const peer of peers.all()) if (!peer.damage) this.#announced.delete(peer);
    for (const peer of damaged.filter((each) => !this.#announced.has(each))) {
      this.#announced.add(peer);
      this.#notice(`node ${peer.id} is damaged: ${peer.damage?.text}. ${this.outlook(peer)}`, "bad");
    }
    if (timers.now - this.#settled.since < SETTLED_MS) return undefined;
    const candidates = this.#ordered && damaged.includes(this.#ordered) ? [this.#ordered] : damaged;
    // A node that is being removed would join again.
    const isReady = ({ up, isUnopened, member }: Peer): boolean =>
      isUnopened ? member.state !== "draining" : up && state.operations.length === 0;
    return candidates.find((peer) => isReady(peer) && this.#obstacle(peer, []) === undefined);
  }

  /** @returns why the node has not taken the order */
  *#heal(peer: Peer): Coroutine<string | undefined> {
    const { peers, leading } = this.#epoch;
    const others = peers.all().filter((other) => other !== peer && other.up);
    const scrubbed = yield* scrubNow(this.#epoch, others); // N13
    const failed = scrubbed.find(({ failure }) => failure !== undefined);
    if (failed) return `node ${failed.peer.id} ${failed.failure}`;
    const hasNewPeer = peers.all().some((other) => other !== peer && other.up && !others.includes(other));
    if (!leading.active() || hasNewPeer || this.#next() !== peer) return "the cluster has changed meanwhile";
    if (this.#obstacle(peer, scrubbed) !== undefined) return "other nodes are damaged, too";
    const held = this.#epoch.slots.filter(({ members }) => members.includes(peer.id));
    const [slots, stamps] = [held.map(({ slot }) => slot), held.map(({ stamp }) => stamp)];
    const seeds = [leading.address, ...others.map(({ member }) => member.address)].slice(0, SEEDS_MAX);
    const { address, weight, zone } = peer.member;
    const keepsFiles =
      peer.member.missedLoss !== undefined || others.some(({ member }) => member.oldDataAccepted !== undefined);
    this.#ordered = peer;
    const result = yield* peers.orderToHeal(peer, {
      op: "heal",
      slots,
      stamps,
      address,
      weight,
      zone,
      seeds,
      keepsFiles,
    });
    if (result.status === "error") return `it has not begun yet: ${String(result.message)}`;
    this.#notice(`node ${peer.id} starts empty, and copies everything from the other replicas`);
    return undefined;
  }

  /**
   * Why the node must keep its files, and what to do. Undefined: nothing stands in the way.
   * @param scrubbed What nodes have just reported. Heartbeats may not have it yet.
   */
  #obstacle(peer: Peer, scrubbed: readonly Scrubbed[]): string | undefined {
    const { peers, slots, state } = this.#epoch;
    const reported = new Map(scrubbed.map((each) => [each.peer, each.damage]));
    const held = slots.filter(({ members }) => members.includes(peer.id));
    const repair = this.#keys.outlook(peer, reported.get(peer));
    if (repair !== undefined) return repair;
    const damaged = (reported.get(peer) ?? peer.damage)?.slots ?? [];
    const keeper = peers
      .all()
      .find(({ staleSlots }) => damaged.some((slot) => staleSlots.has(slot) && slots[slot]?.memberKey === peer.id));
    if (keeper)
      return `Node ${keeper.id} keeps a stale copy of the damaged slots. If only keys fail their checksum, put new values. Otherwise see "Stale copies" in docs/failures.md`;
    if (held.some(({ members }) => members.length === 1))
      return "Some keys have no other copy. If only keys fail their checksum, replace each with a put or with `holdfast restore <folder> --at now --if-absent --prefix <key>`. Otherwise try a backup into a new folder, then stop it, and run compact --salvage on its directory";
    if ((reported.get(peer) ?? peer.damage)?.hasRoom === false)
      return "It heals once its disk has room for a second copy";
    const isNeeded = (id: NodeId): boolean => slots.some(({ members }) => members.includes(id));
    const silent = peers.all().find((other) => other !== peer && !other.up && isNeeded(other.id));
    if (silent?.isUnopened)
      return `It keeps its files, because node ${silent.id} is damaged, too. See "A damaged log" in docs/failures.md`;
    if (silent) return `It heals once node ${silent.id} is back or replaced`;
    // The node also gives up its vote.
    const votes = state.voters.filter(({ id }) => id !== peer.id && this.#voterAnswers(id));
    if (state.voters.length > 0 && votes.length < votesNeeded(state.voters)) return "It heals once more voters answer";
    const damagedIn = new Map([...reported].map(([other, damage]) => [other, new Set(damage?.slots)]));
    const covers = (other: Peer | undefined, slot: number): boolean =>
      other !== undefined &&
      other !== peer &&
      other.confirmed[slot] === 1 &&
      !other.isDamaged(slot) &&
      damagedIn.get(other)?.has(slot) !== true;
    // M6: a node that cannot open its directory has not reported its stale copies.
    const stale = slots.filter(
      ({ slot, members }) => members.length === 1 && (peer.staleSlots.has(slot) || peer.member.leftOutAt !== undefined),
    );
    // Any write that was confirmed is on at least one of so many others (M2).
    const bare = [...held, ...stale].find(
      ({ slot, members }) => members.filter((id) => covers(peers.get(id), slot)).length < sealQuorum(members.length),
    );
    const first = peers
      .all()
      .find((other) => bare?.members.includes(other.id) && this.#keys.outlook(other, reported.get(other)));
    if (first) return `It heals once the keys of node ${first.id} are repaired`;
    return bare && `It keeps its files, because slot ${bare.slot} has too few other intact copies. ${SEE_MANUAL}`;
  }
}
