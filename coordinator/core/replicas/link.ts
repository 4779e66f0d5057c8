// Sends the coordinator's requests to one storage node, and matches the answers to their callers.
//
// Operations that are queued during one iteration of the event loop are batched at its end: one
// line with all reads, one with all writes. There are three connections, to avoid head-of-line
// blocking behind large values: `data` for operations, `bulk` for those with large values, and
// `control` for votes, handshakes and pings. Only a few large values are requested at a time,
// because a node builds every answer in memory at once.
//
// Nothing is sent twice on an open connection, because TCP delivers it. If the node owes an answer
// and is silent for an election timeout, `Links` opens new connections.
import type { HeartbeatTime } from "../../../shared/model/cluster-time.ts";
import { Future, resolved } from "../coroutine.ts";
import type { ErrorCode } from "../../../shared/errors.ts";
import { BATCH_LINE_BYTES, BATCH_OPS_MAX, LINK_UNANSWERED_BYTES_MAX } from "../../../shared/limits.ts";
import { FOUND_FIELDS, foundAt } from "../../../shared/protocol/compact.ts";
import type { Addressed, DataOp, OpResult, ReadOp, Refusal, Metadata } from "../../../shared/protocol/node-messages.ts";
import { type NodeId, weightOf } from "../../../shared/model/record.ts";
import { GenerationalMap } from "../../../shared/generational-map.ts";
import { SetQueue } from "../../../shared/set-queue.ts";
import { ANOTHER_NODE, NO_ANSWER, TOKEN_REFUSED, type Unreachable } from "../../../shared/model/unreachable.ts";
import type { Timers } from "../../../shared/timers.ts";
import type { Timeouts } from "../timeouts.ts";

export const CHANNELS = ["data", "bulk", "control"] as const;
export type Channel = (typeof CHANNELS)[number];

export type Answer = Readonly<Record<string, unknown>>;

export interface OpListener {
  /** Called once, possibly much later. */
  settled(node: NodeId, result: OpResult): void;
  /**
   * Called instead if the value is large: the node has sent only its version. Without this method,
   * the node is asked for the value.
   */
  leftOut?(node: NodeId, found: Metadata): void;
  /** Called before a large value is fetched. If false, the read is settled as CANCELLED. */
  isWanted?(): boolean;
}

interface LinkHost {
  readonly timers: Timers;
  /** The cluster's time, as a heartbeat carries it. */
  readonly heartbeatTime?: () => Omit<HeartbeatTime, "epoch">;
  send(link: Link, channel: Channel, message: object): void;
  redialStranger?(address: string): void;
}

/**
 * Unanswered lines after which a node counts as unreachable: a node that hangs must not use up our
 * memory.
 */
const LINES_UNANSWERED_MAX = 8_192;
/** See `GenerationalMap`. Small, because each entry refers to all operations of a line. */
const WAITERS_PER_GENERATION = 64;
/** Values of this size and more use the `bulk` connection. */
const BULK_BYTES_MIN = 64 * 1024;
/** So many of the longest lines fit into the output that a node keeps for one connection. */
const LARGE_READS_MAX = 8;
/** Estimated size of an operation without its key and value. */
const OP_OVERHEAD_BYTES = 160;

export class Link {
  readonly address: string;
  /** Number of operations queued so far, for operators. */
  readonly sent = { reads: 0, writes: 0 };
  /** Since when no operations can be sent. At first, when the link was made. */
  downSince: number;
  /** When the control connection last came up. */
  connectedAt = -Infinity;
  /** When the node last sent anything. */
  lastSeenAt: number | undefined;
  /** When we last closed its connections, because it was silent. */
  redialledAt = -Infinity;
  /** When we last closed them, because the wrong process answered. */
  leftStrangerAt = -Infinity;
  /** Why the last attempt to connect has failed. Undefined since the next answer. */
  failure: Unreachable | undefined;
  /** Whether the last answer is known to come from the wrong process. */
  isStranger = false;
  readonly #host: LinkHost;
  readonly #up: Record<Channel, boolean> = { data: false, bulk: false, control: false };
  #target: Addressed | undefined;
  #reads = new Operations();
  #writes = new Operations();
  #bulkWrites = new Operations();
  readonly #largeReads = new SetQueue<{ readonly op: DataOp; readonly listener: OpListener }>();
  #largeReadsUnanswered = 0;
  /** The waiter of each unanswered line, by its id. */
  readonly #waiters = new GenerationalMap<number, Waiter>(WAITERS_PER_GENERATION);
  #nextId = 1;
  /** Size of the unanswered reads and writes. */
  #unansweredBytes = 0;
  /** Unanswered operations on whole slots. They are small, but their answers can fill a line. */
  #unansweredSlotOps = 0;
  /**
   * When the oldest unanswered line was sent, or when the node last sent anything, if that was
   * later.
   */
  #waitingSince = 0;
  /** The same for each connection, and how many lines it has not answered. */
  readonly #channels: Record<Channel, { unanswered: number; waitingSince: number }> = {
    data: { unanswered: 0, waitingSince: 0 },
    bulk: { unanswered: 0, waitingSince: 0 },
    control: { unanswered: 0, waitingSince: 0 },
  };

  constructor(address: string, host: LinkHost) {
    this.address = address;
    this.#host = host;
    this.downSince = host.timers.now;
  }

  /** Whether operations can be sent now. */
  get up(): boolean {
    return (
      this.#up.data &&
      this.#target !== undefined &&
      this.#waiters.size < LINES_UNANSWERED_MAX &&
      this.#unansweredBytes < LINK_UNANSWERED_BYTES_MAX
    );
  }

  isUp(channel: Channel): boolean {
    return this.#up[channel];
  }

  /** For a caller that has got no answer, or the wrong one. */
  get whyUnreachable(): Unreachable {
    return this.failure ?? (this.isStranger ? ANOTHER_NODE : NO_ANSWER);
  }

  /** The memory that the unanswered operations take, or will take with their answers. */
  get unansweredBytes(): number {
    return this.#unansweredBytes + this.#unansweredSlotOps * BATCH_LINE_BYTES;
  }

  get awaitsAnswer(): boolean {
    return this.#waiters.size > 0;
  }

  /** Whether the node owes an answer and has been silent for too long. */
  isSilent(now: number, { electionMs, channelMs }: Timeouts): boolean {
    if (this.awaitsAnswer && now - this.#waitingSince > electionMs) return true;
    const channels = Object.values(this.#channels);
    return channels.some((each) => each.unanswered > 0 && now - each.waitingSince > channelMs);
  }

  /** Our own process was stopped or busy: answers may be waiting unread. */
  resetSilence(now: number): void {
    this.#waitingSince = now;
    for (const channel of CHANNELS) this.#channels[channel].waitingSince = now;
  }

  get target(): Addressed | undefined {
    return this.#target;
  }

  /** Set after the handshake, when it is certain which node answers at this address. */
  setTarget(target: Addressed | undefined): void {
    this.#flushLines();
    this.#target = target;
  }

  // Sending.

  /**
   * Sends an operation at the end of this iteration. Refuses it at once if the node cannot be
   * reached.
   */
  enqueue(op: DataOp, listener: OpListener): void {
    const node = this.#target?.node;
    if (!this.up || node === undefined) return listener.settled(node ?? UNKNOWN_NODE, this.#unreachable());
    if (op.op === "read") {
      this.sent.reads++;
      return this.#reads.add(op, listener);
    }
    this.sent.writes++;
    (isBulk(op) ? this.#bulkWrites : this.#writes).add(op, listener);
  }

  /** Asks for a value that is known to be large. */
  enqueueLarge(op: DataOp, listener: OpListener): void {
    this.#largeReads.add({ op, listener });
    this.#sendLargeReads();
  }

  #sendLargeReads(): void {
    while (this.#largeReadsUnanswered < LARGE_READS_MAX) {
      const next = this.#largeReads.shift();
      if (!next) return;
      const { op, listener } = next;
      if (listener.isWanted?.() === false) {
        listener.settled(this.#target?.node ?? UNKNOWN_NODE, failure("CANCELLED", "the value is not needed now"));
        continue;
      }
      const settled = (node: NodeId, result: OpResult): void => {
        this.#largeReadsUnanswered--;
        listener.settled(node, result);
      };
      this.#largeReadsUnanswered++;
      this.#askAgain(new Operations([op], [{ settled }]), "bulk");
    }
  }

  /** Sends one operation at once, in a line of its own. */
  ask(op: DataOp, timeoutMs: number): Future<OpResult> {
    if (!this.up) return resolved<OpResult>(this.#unreachable());
    const future = new Future<OpResult>();
    this.#flushLines();
    this.#sendOps(new Operations([op], [{ settled: (_node, result) => future.resolve(result) }]), opWeight(op));
    const timer = this.#host.timers.after(timeoutMs, () => future.resolve(this.#noAnswer(timeoutMs)));
    future.whenDone(() => timer.cancel());
    return future;
  }

  /** Sends a message that is not an operation on data. Needs no handshake. */
  call(message: { readonly op: string; readonly [field: string]: unknown }, timeoutMs: number): Future<Answer> {
    if (!this.#up.control) return resolved<Answer>(this.#unreachable());
    const future = new Future<Answer>();
    const id = this.#nextId++;
    this.#expect(id, { type: "call", channel: "control", future });
    this.#host.send(this, "control", { id, ...message });
    const timer = this.#host.timers.after(timeoutMs, () => {
      this.#waiters.delete(id);
      this.#channels.control.unanswered--;
      future.resolve(this.#noAnswer(timeoutMs));
    });
    future.whenDone(() => timer.cancel());
    return future;
  }

  /** The event loop iteration has ended: sends what was queued. */
  flush(): void {
    if (!this.#reads.empty || !this.#writes.empty || !this.#bulkWrites.empty) this.#flushLines();
  }

  #flushLines(): void {
    const { reads, writes, bulkWrites } = this.#takeQueued();
    this.#sendInLines(writes);
    this.#sendInLines(reads);
    if (!bulkWrites.empty) this.#sendInLines(bulkWrites, "bulk");
  }

  #takeQueued(): Readonly<Record<"reads" | "writes" | "bulkWrites", Operations>> {
    const queued = { reads: this.#reads, writes: this.#writes, bulkWrites: this.#bulkWrites };
    if (!queued.reads.empty) this.#reads = new Operations();
    if (!queued.writes.empty) this.#writes = new Operations();
    if (!queued.bulkWrites.empty) this.#bulkWrites = new Operations();
    return queued;
  }

  /** Splits the operations into lines that a node accepts. */
  #sendInLines(operations: Operations, channel: Channel = "data"): void {
    const { ops } = operations;
    let start = 0;
    let bytes = 0;
    for (let index = 0; index < ops.length; index++) {
      const weight = opWeight(ops[index] as DataOp);
      const isFull = index > start && (bytes + weight > BATCH_LINE_BYTES || index - start >= BATCH_OPS_MAX);
      if (isFull) {
        this.#sendOps(operations.slice(start, index), bytes, channel);
        start = index;
        bytes = 0;
      }
      bytes += weight;
    }
    if (start > 0) this.#sendOps(operations.slice(start), bytes, channel);
    else if (!operations.empty) this.#sendOps(operations, bytes, channel);
  }

  #sendOps(operations: Operations, bytes: number, wanted: Channel = "data"): void {
    const target = this.#target;
    if (!target) return;
    const id = this.#nextId++;
    const channel = this.#up[wanted] ? wanted : "data";
    this.#expect(id, { type: "ops", channel, node: target.node, operations, bytes });
    // Large values would delay the small ones behind them. The node leaves them out, and they are
    // asked for again on the bulk connection.
    const leavesOutLarge = operations.ops[0]?.op === "read" && channel === "data" && this.#up.bulk;
    const limit = leavesOutLarge ? { valueBytesMax: BULK_BYTES_MIN } : {};
    const { ops } = operations;
    const time = ops.some(expires) ? this.#host.heartbeatTime?.() : undefined;
    this.#host.send(this, channel, { id, op: "batch", ...target, ...limit, ...time, ops });
  }

  #expect(id: number, waiter: Waiter): void {
    if (this.#waiters.size === 0) this.#waitingSince = this.#host.timers.now;
    const channel = this.#channels[waiter.channel];
    if (channel.unanswered++ === 0) channel.waitingSince = this.#host.timers.now;
    this.#waiters.set(id, waiter);
    this.#countUnanswered(waiter, 1);
  }

  #countUnanswered(waiter: Waiter, sign: 1 | -1): void {
    if (waiter.type !== "ops") return;
    if (isOnSlots(waiter.operations.ops[0] as DataOp)) this.#unansweredSlotOps += sign;
    else this.#unansweredBytes += sign * waiter.bytes;
  }

  // Receiving.

  received(message: Answer): void {
    this.lastSeenAt = this.#host.timers.now;
    this.#waitingSince = this.lastSeenAt;
    // Without a token of our own, the refusal comes after the connection is up.
    this.failure = message["code"] === "UNAUTHORIZED" ? TOKEN_REFUSED : undefined;
    this.isStranger = false;
    const id = message["id"];
    const waiter = typeof id === "number" ? this.#waiters.get(id) : undefined;
    // Only calls time out, so an answer without a waiter came on the control connection.
    this.#channels[waiter?.channel ?? "control"].waitingSince = this.lastSeenAt;
    if (!waiter || typeof id !== "number") return; // its call has timed out
    this.#removeWaiter(id, waiter);
    // V9: each connection has its own lookup, and the handshake checks only one of them.
    if (waiter.type === "ops" && message["code"] === "WRONG_NODE") this.#host.redialStranger?.(this.address);
    const rest = settleWith(waiter, message, this);
    for (const part of rest) this.#askAgain(part, waiter.channel);
    this.#sendLargeReads();
  }

  /** Asks for what an earlier answer has left out. */
  #askAgain(operations: Operations, channel: Channel): void {
    if (this.up) this.#sendOps(operations, 0, channel);
    else refuseAll(operations, this.#target?.node, this.#unreachable());
  }

  #removeWaiter(id: number, waiter: Waiter): void {
    this.#waiters.delete(id);
    this.#channels[waiter.channel].unanswered--;
    this.#countUnanswered(waiter, -1);
  }

  // Connections.

  connected(channel: Channel): void {
    this.#up[channel] = true;
    if (channel === "control") this.connectedAt = this.#host.timers.now;
    // Only if nothing was received before: a process that hangs accepts connections, too.
    this.lastSeenAt ??= this.#host.timers.now;
  }

  /**
   * What was queued is refused, and had no effect. What was sent is LOST: the node may have
   * executed it.
   */
  disconnected(channel: Channel): void {
    this.#up[channel] = false;
    if (channel === "data") {
      if (this.#target) this.downSince = this.#host.timers.now;
      for (const operations of Object.values(this.#takeQueued()))
        refuseAll(operations, this.#target?.node, this.#unreachable());
    }
    const lost = [...this.#waiters.entries()].filter(([, waiter]) => waiter.channel === channel);
    for (const [id, waiter] of lost) this.#removeWaiter(id, waiter);
    const closed = failure("LOST", `the connection to ${this.address} closed`);
    for (const [, waiter] of lost) settleWith(waiter, closed, this);
    this.#sendLargeReads();
  }

  #unreachable(): Refusal {
    return failure("NODE_UNREACHABLE", `no connection to ${this.address}`);
  }

  #noAnswer(timeoutMs: number): Refusal {
    return failure("LOST", `${this.address} did not answer within ${timeoutMs} ms`);
  }
}

/** A failure of the connection, in the form in which a node refuses. */
export function failure(code: ErrorCode, message: string): Refusal {
  return { status: "error", code, message };
}

/** Stands for the node if nothing has answered at its address yet. */
const UNKNOWN_NODE = "?" as NodeId;

/**
 * The operations of a line. Two lists with equal indexes: an object for each pair would be one more
 * per operation.
 */
class Operations {
  readonly ops: DataOp[];
  readonly listeners: OpListener[];

  constructor(ops: DataOp[] = [], listeners: OpListener[] = []) {
    this.ops = ops;
    this.listeners = listeners;
  }

  get empty(): boolean {
    return this.ops.length === 0;
  }

  add(op: DataOp, listener: OpListener): void {
    this.ops.push(op);
    this.listeners.push(listener);
  }

  slice(start: number, end?: number): Operations {
    return new Operations(this.ops.slice(start, end), this.listeners.slice(start, end));
  }
}

type Waiter =
  | { readonly type: "call"; readonly channel: "control"; readonly future: Future<Answer> }
  | {
      readonly type: "ops";
      readonly channel: Channel;
      readonly node: NodeId;
      readonly operations: Operations;
      readonly bytes: number;
    };

function refuseAll({ listeners }: Operations, node: NodeId | undefined, refusal: Refusal): void {
  for (const listener of listeners) listener.settled(node ?? UNKNOWN_NODE, refusal);
}

/**
 * Passes on what the node answered.
 * @returns the operations that it has not run, because its line would have become too long or
 * taken too long, as lines
 */
function settleWith(waiter: Waiter, message: Answer, link: Link): readonly Operations[] {
  if (waiter.type === "call") {
    waiter.future.resolve(message);
    return [];
  }
  const { node, operations } = waiter;
  const { ops, listeners } = operations;
  const results = message["status"] === "ok" ? resultsIn(message, ops) : undefined;
  // A node answers at least one operation of each line. Otherwise we would ask for the rest
  // forever.
  const isEmpty = results?.length === 0 && ops.length > 0;
  const noResult = isEmpty ? failure("LOST", "the node answered without a result") : undefined;
  const answered = results && !noResult ? Math.min(results.length, listeners.length) : listeners.length;
  for (let index = 0; index < answered; index++) {
    // Without `results`, the message is the result of every operation: a refusal, or a plain ok.
    const result = results?.[index] ?? noResult ?? (message as Refusal);
    const listener = listeners[index] as OpListener;
    if (result.status !== "error" || result.code !== "TOO_LARGE") listener.settled(node, result);
    else if (listener.leftOut && "found" in result) listener.leftOut(node, result["found"] as Metadata);
    else link.enqueueLarge(ops[index] as DataOp, listener);
  }
  if (answered === listeners.length) return [];
  // A node checks only a few large values per line, so newer lines would starve a long one.
  const isSplit = results?.[answered - 1]?.status === "error" && listeners.length > 2 * answered;
  const middle = Math.ceil((answered + listeners.length) / 2);
  return isSplit ? [operations.slice(answered, middle), operations.slice(middle)] : [operations.slice(answered)];
}

/** Undefined if the answer is one "ok" for all. */
function resultsIn({ found, results }: Answer, ops: readonly DataOp[]): readonly OpResult[] | undefined {
  if (!Array.isArray(found)) return results as readonly OpResult[] | undefined;
  const count = Math.min(found.length / FOUND_FIELDS, ops.length);
  return ops.slice(0, count).map((op, index) => foundAt(found, index, (op as ReadOp).versionOnly === true));
}

function expires(op: DataOp): boolean {
  return op.op === "write" && op.expiresAt !== 0;
}

function isBulk(op: DataOp): boolean {
  return (op.op === "write" || op.op === "copy") && weightOf(op) >= BULK_BYTES_MIN;
}

/** Such an operation has a line of its own. */
function isOnSlots({ op }: DataOp): boolean {
  return op !== "read" && op !== "write" && op !== "copy";
}

/** Estimated size of an operation in a line. Operations on whole slots count as a full line. */
function opWeight(op: DataOp): number {
  if (op.op === "write" || op.op === "copy")
    return OP_OVERHEAD_BYTES + op.key.length + weightOf(op) + (op.receipt?.length ?? 0);
  return op.op === "read" ? OP_OVERHEAD_BYTES + op.key.length : BATCH_LINE_BYTES;
}
