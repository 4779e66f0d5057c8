// Quorum reads directly from the storage nodes, bypassing the leader (Q1). One replica sends the
// value, and the others only their version. If a quorum agrees, that is the newest acknowledged
// value. At level `one`, a single replica is enough. The read falls back to the leader (at level
// `one`, to another node) if:
//
//   - the versions differ, or a node refuses or is slow
//   - the value is due to expire
//   - the slot is moving, or the client does not know its replicas yet (slot-map.ts)
//
// All reads of one event loop iteration go to the same nodes, so each node gets one batch. A large
// value is omitted, and fetched separately (large-read.ts).
import { majority } from "../../../model/cluster-state.ts";
import { lifetimeAt } from "../../../model/cluster-time.ts";
import type { KvError } from "../../../errors.ts";
import { clearTimeout, setImmediate, setTimeout } from "../../../process/timers.ts";
import type { GetAnswer, PlainAnswer } from "../../../protocol/client-messages.ts";
import { FOUND_FIELDS } from "../../../protocol/compact.ts";
import type { OpResult, ReadResult } from "../../../protocol/node-messages.ts";
import { format, jsonEscaped, originOf, type WireValue } from "../../../model/record.ts";
import type { Call } from "../../connection/calls.ts";
import type { SlotMap, Holders } from "./slot-map.ts";
import type { Member, NodeSessions } from "../../connection/node-sessions.ts";
import type { Session } from "../../connection/session.ts";

/** After this long without a reply, the read falls back to the leader. */
const SLOW_MS = 40;
const ROWS_MAX = 64;

export type Found = Omit<GetAnswer, "id">;

/** Exactly one of the three callbacks is called, once. */
export interface QuorumReader {
  readonly deadlineAtMs: number;
  found(answer: Found | null): void;
  /** The value is large: it has to be read by its version. @param operation See `StoredWrite` */
  foundLarge(answer: Found, operation: string | undefined): void;
  askLeader(): void;
}

export class QuorumReads {
  readonly #table: SlotMap;
  readonly #nodes: NodeSessions;
  /** The latest line to each node, by the node's id. */
  readonly #lines = new Map<string, ReadLine>();
  #rotation = 0;
  #isIterationOpen = false;
  /** The nodes for the quorum reads of this iteration. */
  readonly #chosen = new Map<Holders, readonly ConnectedNode[]>();

  constructor(table: SlotMap, nodes: NodeSessions) {
    this.#table = table;
    this.#nodes = nodes;
  }

  /** Returns false if the leader has to be asked. */
  read(key: string, level: "one" | "quorum", reader: QuorumReader): boolean {
    const slot = this.#table.slotOf(key);
    const holders = this.#table.of(slot);
    if (holders === undefined) return false;
    if (!this.#isIterationOpen) this.#beginIteration();
    const chosen = level === "one" ? this.#choose(holders, 1) : this.#quorumOf(holders);
    if (chosen === undefined) return false;
    const read = new PendingRead(reader, chosen.length);
    const row = `${slot},${holders.stamp},"${jsonEscaped(key)}",`;
    for (const node of chosen) this.#ask(node, { read, row, versionOnly: node !== chosen[0] }, reader.deadlineAtMs);
    return true;
  }

  /** Rotates the node that sends the values. */
  #beginIteration(): void {
    this.#isIterationOpen = true;
    this.#rotation++;
    setImmediate(() => {
      this.#isIterationOpen = false;
      this.#chosen.clear();
    });
  }

  #quorumOf(holders: Holders): readonly ConnectedNode[] | undefined {
    const known = this.#chosen.get(holders);
    if (known?.every(isConnected) === true) return known;
    const chosen = this.#choose(holders, majority(holders.members.length));
    if (chosen) this.#chosen.set(holders, chosen);
    return chosen;
  }

  #choose({ members }: Holders, needed: number): readonly ConnectedNode[] | undefined {
    const chosen: ConnectedNode[] = [];
    for (let place = 0; place < members.length && chosen.length < needed; place++) {
      const member = members[(this.#rotation + place) % members.length] as Member;
      const session = this.#nodes.ready(member);
      if (session) chosen.push({ member, session });
    }
    return chosen.length < needed ? undefined : chosen;
  }

  #ask({ member, session }: ConnectedNode, asked: AskedRead, deadlineAtMs: number): void {
    const known = this.#lines.get(member.id);
    const isOpen = known?.session === session;
    if (isOpen && known.hasCapacity) return known.add(asked);
    if (isOpen && known.isFull) session.flush(); // the node can start while the next batch fills
    const { chunksReceived } = session;
    const line = new ReadLine(session, deadlineAtMs, {
      refused: () => this.#table.refresh(),
      slow: () => session.chunksReceived === chunksReceived && this.#nodes.avoid(member),
      failed: () => session.open && this.#nodes.avoid(member),
    });
    line.add(asked);
    this.#lines.set(member.id, line);
    session.submit(line);
  }
}

interface ConnectedNode {
  readonly member: Member;
  readonly session: Session;
}

function isConnected({ session }: ConnectedNode): boolean {
  return session.open;
}

/** A read, and what the replicas have answered. */
class PendingRead {
  readonly #reader: QuorumReader;
  #missing: number;
  /** The first replica's version. Two numbers, because a pair would allocate. */
  #epoch = -1;
  #number = 0;
  #answer: Found | null = null;
  #isLarge = false;
  /** Of a large value. */
  #operation: string | undefined;
  #isOver = false;

  constructor(reader: QuorumReader, needed: number) {
    this.#reader = reader;
    this.#missing = needed;
  }

  /**
   * Records a replica's value. Must be called before `onVersion` for the same replica.
   * @param time The cluster's time. Undefined if the node does not know it.
   */
  onValue(value: WireValue | null, version: string, expiresAt: number, time: number | undefined): void {
    // As in a compact line, an absent key has the version of its tombstone (Q7).
    const found = foundAt(value as WireValue, version, value === null ? 0 : expiresAt, time);
    if (found) this.#answer = found;
    else this.askLeader();
  }

  onVersion(epoch: number, number: number): void {
    if (this.#isOver) return;
    const differs = this.#epoch >= 0 && (this.#epoch !== epoch || this.#number !== number);
    if (differs) return this.askLeader();
    this.#epoch = epoch;
    this.#number = number;
    if (--this.#missing > 0) return;
    this.#isOver = true;
    if (this.#isLarge && this.#answer !== null) this.#reader.foundLarge(this.#answer, this.#operation);
    else this.#reader.found(this.#answer);
  }

  /** `onValue` and `onVersion` for a large value that the node omitted. */
  onLargeValue({ version, expiresAt, origin, operation }: ReadResult, time: number | undefined): void {
    this.#isLarge = true;
    this.#operation = operation;
    this.onValue("", format(origin ?? version), expiresAt, time);
    this.onVersion(version[0], version[1]);
  }

  askLeader(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#reader.askLeader();
  }
}

/** Undefined if the value may have expired, which only the leader can decide (E3). */
export function foundAt(
  value: WireValue,
  version: string,
  expiresAt: number,
  time: number | undefined,
): Found | undefined {
  if (expiresAt === 0) return { status: "ok", value, version };
  if (time === undefined || expiresAt <= time) return undefined;
  return { status: "ok", value, version, ...lifetimeAt(expiresAt, time) };
}

interface LineEvents {
  /** The node refused a read: it may have other slots now. */
  refused(): void;
  /** The node is slow, and the reads fall back to the leader. */
  slow(): void;
  /** The connection was lost, or the deadline passed. */
  failed(): void;
}

/** What one replica is asked for a read. */
interface AskedRead {
  readonly read: PendingRead;
  readonly row: string;
  readonly versionOnly: boolean;
}

/** A batch of reads for one node. */
class ReadLine implements Call {
  readonly op = "reads";
  readonly signal = undefined;
  readonly session: Session;
  readonly deadlineAtMs: number;
  id = 0;
  line = 0;
  bytes = 0;
  unsubscribeAbort: (() => void) | null = null;
  readonly #on: LineEvents;
  readonly #reads: PendingRead[] = [];
  readonly #rows: string[] = [];
  readonly #versionOnly: boolean[] = [];
  #timer: NodeJS.Timeout | undefined;
  #isAnswered = false;

  constructor(session: Session, deadlineAtMs: number, on: LineEvents) {
    this.session = session;
    this.deadlineAtMs = deadlineAtMs;
    this.#on = on;
  }

  get hasCapacity(): boolean {
    return !this.#isSent && !this.#isAnswered && this.#rows.length < ROWS_MAX;
  }

  /** Whether the batch is full and not sent yet. */
  get isFull(): boolean {
    return !this.#isSent && this.#rows.length === ROWS_MAX;
  }

  get #isSent(): boolean {
    return this.#timer !== undefined;
  }

  add({ read, row, versionOnly }: AskedRead): void {
    this.#reads.push(read);
    this.#rows.push(row + (versionOnly ? "1" : "0"));
    this.#versionOnly.push(versionOnly);
  }

  /** Called when the line is sent. */
  json(): string {
    // If this process was busy, the reply may be waiting in the socket buffer.
    this.#timer = setTimeout(() => setImmediate(() => this.#isSlow()), SLOW_MS);
    return `"op":"reads","reads":[${this.#rows.join(",")}]}`;
  }

  row(): undefined {}
  progressed(): void {}

  answered({ found, results, time }: PlainAnswer): void {
    this.#end();
    const now = typeof time === "number" ? time : undefined;
    let isRefused = false;
    for (const [index, read] of this.#reads.entries()) {
      if (Array.isArray(found)) this.#deliver(read, found, index, now);
      else isRefused = deliverResult(read, (results as readonly OpResult[])[index], now) || isRefused;
    }
    if (isRefused) this.#on.refused();
  }

  /** The usual reply is a flat list, read in place to avoid allocations. */
  #deliver(read: PendingRead, found: readonly unknown[], index: number, time: number | undefined): void {
    const at = index * FOUND_FIELDS;
    if (at >= found.length) return read.askLeader(); // the reply was truncated
    const [epoch, number] = [found[at] as number, found[at + 1] as number];
    if (this.#versionOnly[index] !== true)
      read.onValue(found[at + 2] as WireValue | null, `${epoch}.${number}`, found[at + 4] as number, time);
    read.onVersion(epoch, number);
  }

  #end(): void {
    this.#isAnswered = true;
    clearTimeout(this.#timer);
  }

  failed(_error: KvError): void {
    this.#end();
    this.#on.failed();
    for (const read of this.#reads) read.askLeader();
  }

  #isSlow(): void {
    if (this.#isAnswered) return;
    this.#on.slow();
    for (const read of this.#reads) read.askLeader();
  }
}

/** @returns whether the node has refused it */
function deliverResult(read: PendingRead, result: OpResult | undefined, time: number | undefined): boolean {
  if (result?.status !== "ok") {
    if (result?.["found"] === undefined) read.askLeader();
    else read.onLargeValue(result["found"] as ReadResult, time);
    return result !== undefined && result.code !== "TOO_LARGE"; // otherwise the reply was only too large
  }
  const found = result as ReadResult;
  if ("value" in result) read.onValue(found.value, format(originOf(found)), found.expiresAt, time);
  read.onVersion(found.version[0], found.version[1]);
  return false;
}
