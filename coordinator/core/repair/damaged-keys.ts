// Repairs the keys that storage nodes report as damaged, from the other replicas (N14).
//
// It is a read repair (C6) that always writes: the leader locks the key, reads the intact replicas,
// and writes the value to all members under a new version. A node takes that like any put, without
// reading its damaged record. So no record is ever dropped, and no register goes back.
//
// Damage that has no key, or that outlasts several attempts, is left to healing.ts.

import { DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import { sealQuorum } from "../../../shared/model/cluster-state.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { DamageReport } from "../../../shared/protocol/node-messages.ts";
import { type Coroutine, Future, run, sleep, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import type { Peer } from "../replicas/peers.ts";
import type { KeyTask } from "../sequencer/key-queue.ts";
import { MAINTENANCE, RECOVERY, type Ticking } from "../sequencer/operation.ts";
import { askReplicas, type ReplicaIo } from "../sequencer/replica-io.ts";
import type { Slot } from "../sequencer/slot.ts";

const CHECK_MS = 500;
/** Each attempt writes to the intact replicas, too. The first pause lets a heartbeat report its result. */
const BACKOFF_MS = { min: 400, max: 30_000 };
/** After so many attempts without progress, about 15 s, the node may heal by a copy. */
const FAILURES_MAX = 5;

/** The last attempt at a node. */
interface Attempt {
  readonly keys: readonly string[];
  /** The attempts directly before it that have repaired nothing. */
  readonly failures: number;
  readonly retryAt: number;
}

export class DamagedKeys {
  readonly #epoch: Epoch;
  readonly #notice: (text: string) => void;
  readonly #attempts = new WeakMap<Peer, Attempt>();

  constructor(epoch: Epoch, notice: (text: string) => void) {
    this.#epoch = epoch;
    this.#notice = notice;
  }

  /** Runs until the leadership ends. */
  *run(): Coroutine<void> {
    const { timers, peers, active } = this.#epoch;
    while (active()) {
      yield* wait(sleep(timers, timers.untilBeat(CHECK_MS)));
      for (const peer of peers.all()) if (peer.damage?.keys || this.#attempts.has(peer)) yield* this.#repair(peer);
    }
  }

  /** For operators: what happens to the node's keys. Undefined: only a copy can heal it. */
  outlook(peer: Peer, damage: DamageReport | undefined = peer.damage): string | undefined {
    const awaited = this.#withReplicas(damage).map((key) => this.#awaitedNode(peer, key));
    if (awaited.length === 0 || (this.#attempts.get(peer)?.failures ?? 0) >= FAILURES_MAX) return undefined;
    if (awaited.includes(undefined)) return "Its damaged keys are being repaired from the other replicas";
    // A node that cannot open its directory waits for this one in turn.
    const down = awaited.find((id) => id !== undefined && this.#epoch.peers.get(id)?.isUnopened !== true);
    return down && `Its damaged keys are repaired once node ${down} is back`;
  }

  *#repair(peer: Peer): Coroutine<void> {
    const { timers, hints, active } = this.#epoch;
    const reported = this.#withReplicas(peer.damage);
    const repaired = this.#attempts.get(peer)?.keys.filter((key) => !reported.includes(key)) ?? [];
    if (repaired.length > 0) {
      this.#attempts.delete(peer);
      // Anti-entropy has left the node out of these slots.
      for (const { slot, members } of repaired.map((key) => this.#slotOf(key)))
        if (members.includes(peer.id)) hints.putBack(peer.id, slot);
      if (!peer.damage) this.#notice(`the damaged keys of node ${peer.id} are repaired. Check its disk`);
    }
    const failed = this.#attempts.get(peer);
    const keys = reported.filter((key) => this.#awaitedNode(peer, key) === undefined);
    if (keys.length === 0 || timers.now < (failed?.retryAt ?? 0)) return;
    for (const key of keys) if (active()) yield* wait(new Rewrite(this.#epoch, this.#slotOf(key), key).enter());
    const failures = failed ? failed.failures + 1 : 0;
    const retryAt = timers.now + Math.min(BACKOFF_MS.min * 2 ** failures, BACKOFF_MS.max);
    this.#attempts.set(peer, { keys, failures, retryAt });
  }

  #withReplicas(damage: DamageReport | undefined): readonly string[] {
    return damage?.keys?.filter((key) => this.#slotOf(key).members.length > 1) ?? [];
  }

  /** A node that is down, if the repair of the key has to wait for one. */
  #awaitedNode(peer: Peer, key: string): NodeId | undefined {
    if (!peer.up) return peer.id;
    const { replicas } = this.#epoch;
    const { members } = this.#slotOf(key);
    const others = members.filter((id) => id !== peer.id);
    const areEnough = replicas.reachable(others) >= sealQuorum(members.length);
    return areEnough ? undefined : others.find((id) => !replicas.reaches(id));
  }

  #slotOf(key: string): Slot {
    return this.#epoch.slot(slotOf(key, this.#epoch.state.seed));
  }
}

/** One attempt to write a key again, under its lock. */
export class Rewrite implements KeyTask, Ticking {
  readonly operation: KeyTask["operation"];
  readonly answered = false;
  readonly #epoch: Epoch;
  readonly #slot: Slot;
  readonly #deadline: number;
  readonly #ended = new Future<void>();
  #io: ReplicaIo | undefined;

  constructor(epoch: Epoch, slot: Slot, key: string) {
    // The takeover of a slot (T7) may be waiting for this very journal.
    this.operation = { type: "write", key, slot: slot.slot, client: isJournal(key) ? RECOVERY : MAINTENANCE };
    this.#epoch = epoch;
    this.#slot = slot;
    this.#deadline = epoch.timers.now + DEADLINE_MS_DEFAULT;
  }

  /** Joins the key's queue. Resolves when the attempt has ended, with or without success. */
  enter(): Future<void> {
    this.#epoch.ticks.add(this);
    this.#epoch.queues.acquire(this);
    return this.#ended;
  }

  start(): void {
    run(askReplicas(this.#epoch, this.operation, this.#deadline, (io) => this.#rewrite(io))).whenDone(() => {
      if (!this.#epoch.ticks.ended) this.#epoch.queues.release(this.operation.key, [this]);
      this.#ended.resolve();
    });
  }

  tick(now: number): boolean {
    if (now >= this.#deadline && this.#epoch.queues.withdraw(this)) this.#ended.resolve();
    return !this.#ended.done;
  }

  interrupt(slots: ReadonlySet<number>): void {
    if (slots.has(this.#slot.slot)) this.#io?.interrupt();
  }

  abandon(): void {
    this.#io?.interrupt();
  }

  #rewrite(io: ReplicaIo): Coroutine<void> {
    this.#io = io;
    return io.rewriteDamaged();
  }
}
