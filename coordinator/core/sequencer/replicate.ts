// Sends one write to all replicas of its slot, and counts their acknowledgements.
//
// A write keeps its version forever (C2). When an answer is lost, the same version is sent again,
// so a replica can never apply it twice. The caller decides how many acknowledgements are enough,
// and when to give up. A write that was given up may still arrive: it is in doubt (in-doubt.ts).
import { assert } from "../../../shared/assert.ts";
import { OMITTED } from "./apply-update.ts";
import type { ReplicaReport } from "../../../shared/protocol/client-messages.ts";
import type { OpResult, Refusal, WriteOp } from "../../../shared/protocol/node-messages.ts";
import { type Encoded, equal, type NodeId, type Version, type WireValue } from "../../../shared/model/record.ts";
import type { OpListener } from "../replicas/link.ts";
import type { Slot } from "./slot.ts";
import type { Epoch } from "../epoch.ts";
import type { WriteGroup } from "./settled-versions.ts";

export interface WriteContent {
  readonly key: string;
  readonly value: WireValue | null;
  readonly encoded?: Encoded | undefined;
  /** The client's operation id, or empty. */
  readonly operation: string;
  /**
   * The version of the client's write, if a repair writes its value again. Undefined: this write's
   * own.
   */
  readonly origin?: Version | undefined;
}

/** @param expiresAt In ms of the cluster's time. 0: never */
export function buildWrite({ slot, stamp }: Slot, version: Version, content: WriteContent, expiresAt: number): WriteOp {
  const { key, encoded, operation, origin } = content;
  if (encoded) return encoded.addTo({ op: "write", slot, stamp, key, version, expiresAt, operation } as const);
  const { value } = content;
  assert(value !== OMITTED, "a value is fetched before it is written again");
  if (origin !== undefined && !equal(origin, version)) {
    const repair = { op: "write", slot, stamp, key, version, value, expiresAt, origin } as const;
    return operation === "" ? repair : { ...repair, operation };
  }
  // One literal for each shape: V8 stores a field that is added later in a separate object.
  if (operation === "") return { op: "write", slot, stamp, key, version, value, expiresAt };
  return { op: "write", slot, stamp, key, version, value, expiresAt, operation };
}

/** How long a write with `report` waits for the replicas that it does not need. */
export const REPORT_WAIT_MS = 200;

/** Pause before a replica that refused transiently gets the write again. */
const RESEND_REFUSED_MS = 50;

/** Transient refusals, after which the same write may succeed. */
const TRANSIENT_REFUSALS = new Set(["NOT_OWNER", "STALE_SLOT", "OVERLOADED", "SHUTTING_DOWN", "WRONG_NODE"]);

export interface ReplicationListener {
  /** A replica acknowledged or refused the write. */
  replicaAnswered(replication: Replication): void;
}

interface Replica {
  readonly node: NodeId;
  /** "unsent": it was not connected. "lost": the connection closed before it answered. */
  state: "unsent" | "sent" | "ok" | "refused" | "lost";
  /** Error code of the latest refusal. */
  code: string;
  refusedAt: number;
  /**
   * Whether an answer was ever lost: the replica may have stored the write, whatever it said later.
   */
  mayHaveStored: boolean;
}

/**
 * One write on its way to all replicas.
 *
 * Thousands of these are in flight at a time, so it keeps little: one bit for each acknowledgement.
 * Only when a replica refuses or is late does it make a `Replica` for each of them.
 */
export class Replication implements OpListener {
  readonly issued: WriteOp;
  readonly quorum: number;
  /**
   * In whole milliseconds: V8 stores an integer in place, and a fraction in an object of its own.
   */
  readonly sentAt: number;
  acks = 0;
  readonly #epoch: Epoch;
  readonly #slot: Slot;
  readonly #listener: ReplicationListener;
  readonly #members: readonly NodeId[];
  /** Bit i: member i has acknowledged. Not used any more once `#replicas` exists. */
  #ackBits = 0;
  #replicas: readonly Replica[] | undefined;
  /** Whether nodes that are about to join the slot got a copy. */
  #forwarded = false;
  /** Index of the member whose answer is being handled; -1 otherwise. */
  #answering = -1;
  #stopped = false;
  /**
   * The write at the slot's current stamp. One object for all replicas, so that it is serialized
   * once.
   */
  #write: WriteOp;
  #isCached = false;
  /** Undefined before it is sent, and once it is settled or in doubt. */
  #group: WriteGroup | undefined;

  constructor(epoch: Epoch, slot: Slot, issued: WriteOp, listener: ReplicationListener) {
    this.#epoch = epoch;
    this.sentAt = Math.floor(epoch.timers.now);
    this.#slot = slot;
    this.issued = issued;
    this.#write = issued;
    this.#listener = listener;
    this.quorum = slot.quorum;
    this.#members = slot.members;
  }

  get size(): number {
    return this.#members.length;
  }

  get hasQuorum(): boolean {
    return this.acks >= this.quorum;
  }

  get isComplete(): boolean {
    return this.acks === this.#members.length;
  }

  /**
   * Whether every replica refused it, and none can have stored it: the write certainly failed (C8).
   */
  get hadNoEffect(): boolean {
    if (this.#forwarded || !this.#replicas) return false;
    return this.#replicas.every(
      ({ state, mayHaveStored }) => !mayHaveStored && (state === "refused" || state === "unsent"),
    );
  }

  /** Whether every replica refused it permanently. */
  get refusedForGood(): boolean {
    return this.#replicas?.every(({ state, code }) => state === "refused" && !TRANSIENT_REFUSALS.has(code)) === true;
  }

  /** The error code of each replica; empty for those without one. */
  get refusals(): string[] {
    return this.#perReplica().map(({ code }) => code);
  }

  /**
   * Replicas that have not answered, and the one whose answer is being handled. If all have: those
   * without the write.
   */
  get waitingFor(): readonly NodeId[] {
    const replicas = this.#perReplica();
    const waiting = replicas.filter(({ state }, index) => state === "sent" || index === this.#answering);
    return (waiting.length > 0 ? waiting : replicas.filter(({ state }) => state !== "ok")).map(({ node }) => node);
  }

  /** What each replica answered so far, for the client. */
  reports(): ReplicaReport[] {
    return this.#perReplica().map(({ node, state, code }) => ({
      id: node,
      status: state === "ok" ? "ok" : state === "refused" ? code : "pending",
    }));
  }

  /**
   * Sends the write to all replicas, and a copy to nodes that are about to join the slot (M1). Call
   * it once.
   */
  start(): void {
    const { readCache, replicas } = this.#epoch;
    const write = this.#writeToSend();
    this.#slot.writeSent(write.expiresAt !== 0);
    this.#group = this.#epoch.doubts.versions.began();
    this.#isCached = readCache.writeIssued(this.issued); // C6
    for (const node of this.#members) replicas.send(node, write, this);
    const { forward } = this.#slot;
    if (!forward) return;
    this.#forwarded = true;
    const copy: WriteOp = { ...this.issued, op: "copy", stamp: forward.stamp };
    for (const node of forward.members) replicas.send(node, copy, IGNORE_ANSWER);
  }

  /** Sends nothing more, and ignores all further answers. */
  stop(): void {
    this.#stopped = true;
    if (!this.hadNoEffect) return;
    this.#settled();
  }

  /** Stops resending. Without a quorum it is in doubt (C5). Late answers still count. */
  giveUp(): void {
    if (this.hadNoEffect) return this.stop();
    if (this.hasQuorum || !this.#group) return;
    this.#slot.inDoubt.add(this.issued, this.#group);
    this.#group = undefined;
  }

  #settled(): void {
    if (this.#group) this.#epoch.doubts.versions.settled(this.#group);
    this.#group = undefined;
  }

  /**
   * Sends the write again to replicas that refused transiently or lost their connection. Call it
   * every few milliseconds. TCP delivers what was sent on an open connection, so that is not
   * repeated.
   */
  resend(now: number): void {
    // Not while the slot is moving: a write that carries the stamp of the seal would be accepted
    // (M2).
    if (this.#stopped || this.#slot.held || !this.#replicas) return;
    for (const replica of this.#replicas) {
      const { state, code, refusedAt } = replica;
      const isTransient = TRANSIENT_REFUSALS.has(code) || (code === "DISK_FULL" && !this.hasQuorum); // C17
      const mayAcceptNow = isTransient && now - refusedAt >= RESEND_REFUSED_MS;
      const due = state === "unsent" || state === "lost" || (state === "refused" && mayAcceptNow);
      if (due && this.#epoch.replicas.reaches(replica.node)) this.#sendAgain(replica);
    }
  }

  settled(node: NodeId, result: OpResult): void {
    if (this.#stopped) return;
    const index = indexOfNode(node, this.#members);
    if (index < 0) return;
    // SUPERSEDED: the replica already holds a newer version. This leader wrote that one, and only
    // after a quorum had this version, or after this write was given up.
    const stored = result.status === "ok" || result.code === "SUPERSEDED";
    const hasChanged = stored ? this.#acknowledged(index) : this.#refused(index, result);
    if (!hasChanged) return;
    this.#answering = index;
    this.#listener.replicaAnswered(this);
    this.#answering = -1;
  }

  /** @returns false if this replica had acknowledged already */
  #acknowledged(index: number): boolean {
    const replica = this.#replicas?.[index];
    if (replica?.state === "ok" || (this.#ackBits & (1 << index)) !== 0) return false;
    if (replica) replica.state = "ok";
    else this.#ackBits |= 1 << index;
    this.acks++;
    if (this.acks === this.quorum) this.#stored();
    return true;
  }

  /** A quorum has it. */
  #stored(): void {
    const { key, version } = this.issued;
    const wasInDoubt = this.#slot.inDoubt.stored(key, version);
    // After it was given up, a newer write may have replaced it already (W1).
    if (this.#group || wasInDoubt) this.#epoch.publish(this.issued);
    this.#settled();
    if (this.#isCached) this.#epoch.readCache.writeStored(this.issued);
  }

  /** @returns false if this replica had acknowledged already */
  #refused(index: number, { code, admission }: Refusal): boolean {
    const replica = this.#perReplica()[index] as Replica;
    if (replica.state === "ok") return false;
    replica.code = code;
    if (code === "DISK_FULL") this.#epoch.fullDisks.reported(replica.node, admission);
    replica.refusedAt = this.#epoch.timers.now;
    this.#epoch.hints.recordMissed(replica.node, this.issued.slot, this.issued.version);
    if (code === "LOST") {
      replica.state = "lost";
      replica.mayHaveStored = true;
    } else if (code === "NODE_UNREACHABLE") replica.state = "unsent";
    else replica.state = "refused";
    return true;
  }

  #perReplica(): readonly Replica[] {
    this.#replicas ??= this.#members.map((node, index) => {
      const state = (this.#ackBits & (1 << index)) === 0 ? "sent" : "ok";
      return { node, state, code: "", refusedAt: 0, mayHaveStored: false };
    });
    return this.#replicas;
  }

  #sendAgain(replica: Replica): void {
    replica.state = "sent";
    this.#epoch.replicas.send(replica.node, this.#writeToSend(), this);
  }

  #writeToSend(): WriteOp {
    const { stamp } = this.#slot;
    if (this.#write.stamp !== stamp) this.#write = { ...this.issued, stamp };
    return this.hasQuorum ? this.#write : this.#epoch.fullDisks.withReserve(this.#write);
  }
}

const IGNORE_ANSWER: OpListener = { settled: () => undefined };

/**
 * Faster than `indexOf`: the ids are nearly always the same string objects, so `===` does not
 * compare their text.
 */
function indexOfNode(node: NodeId, members: readonly NodeId[]): number {
  for (let index = 0; index < members.length; index++) if (members[index] === node) return index;
  return -1;
}
