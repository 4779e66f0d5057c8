// Reads straight from the storage nodes (Q1). At level `quorum`, one replica sends the value, and
// the others only their version. If a quorum has the same version, that is the newest acknowledged
// value. At level `one`, the first one is enough. In every other case the leader is asked, or at
// level `one` another node:
//
//   - the versions differ, or a node refuses or is slow
//   - the value is due to expire
//   - the slot is moving, or the client does not know yet who holds it (slot-map.ts)
//
// All reads of a turn go to the same nodes, so each node gets one line. A large value is left out,
// and follows on its own (large-read.ts).
import { majority } from "../../model/cluster-state.ts";
import type { KvError } from "../../errors.ts";
import type { GetAnswer, PlainAnswer } from "../../protocol/client-messages.ts";
import { FOUND_FIELDS } from "../../protocol/compact.ts";
import type { OpResult, ReadResult } from "../../protocol/node-messages.ts";
import { format, jsonEscaped, originOf, type WireValue } from "../../model/record.ts";
import type { Call } from "../connection/calls.ts";
import type { HolderTable, Holders } from "./slot-map.ts";
import type { Member, NodeSessions } from "../connection/node-sessions.ts";
import type { Session } from "../connection/session.ts";

/** If a node does not answer for this long, the leader is asked. */
const SLOW_MS = 40;
const ROWS_MAX = 64;

type Found = Omit<GetAnswer, "id">;

/** Who asks. Exactly one of the three is called, once. */
export interface QuorumReader {
  readonly deadlineAtMs: number;
  found(answer: Found | null): void;
  /** The value is large: it has to be read by its version. */
  foundLarge(answer: Found): void;
  askLeader(): void;
}

export class QuorumReads {
  readonly #table: HolderTable;
  readonly #nodes: NodeSessions;
  /** The latest line to each node, by the node's id. */
  readonly #lines = new Map<string, ReadLine>();
  #turn = 0;
  #isTurnOpen = false;
  /** The nodes that quorum reads of this turn ask. */
  readonly #chosen = new Map<Holders, readonly ConnectedNode[]>();

  constructor(table: HolderTable, nodes: NodeSessions) {
    this.#table = table;
    this.#nodes = nodes;
  }

  /** Returns false if the leader has to be asked. */
  read(key: string, level: "one" | "quorum", reader: QuorumReader): boolean {
    const slot = this.#table.slotOf(key);
    const holders = this.#table.of(slot);
    if (holders === undefined) return false;
    if (!this.#isTurnOpen) this.#beginTurn();
    const chosen = level === "one" ? this.#choose(holders, 1) : this.#quorumOf(holders);
    if (chosen === undefined) return false;
    const read = new PendingRead(reader, chosen.length);
    const row = `${slot},${holders.stamp},"${jsonEscaped(key)}",`;
    for (const node of chosen) this.#ask(node, { read, row, versionOnly: node !== chosen[0] }, reader.deadlineAtMs);
    return true;
  }

  /** The node that sends the values differs from turn to turn. */
  #beginTurn(): void {
    this.#isTurnOpen = true;
    this.#turn++;
    setImmediate(() => {
      this.#isTurnOpen = false;
      this.#chosen.clear();
    });
  }

  /** The same nodes for all quorum reads of a turn. */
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
      const member = members[(this.#turn + place) % members.length] as Member;
      const session = this.#nodes.ready(member);
      if (session) chosen.push({ member, session });
    }
    return chosen.length < needed ? undefined : chosen;
  }

  #ask({ member, session }: ConnectedNode, asked: AskedRead, deadlineAtMs: number): void {
    const known = this.#lines.get(member.id);
    const isOpen = known?.session === session;
    if (isOpen && known.hasRoom) return known.add(asked);
    if (isOpen && known.isFull) session.flush(); // the node begins while this process goes on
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
  /** The version that the first replica told. Two numbers, because a pair would be an object. */
  #epoch = -1;
  #number = 0;
  #answer: Found | null = null;
  #isLarge = false;
  #isOver = false;

  constructor(reader: QuorumReader, needed: number) {
    this.#reader = reader;
    this.#missing = needed;
  }

  /**
   * What one replica holds. Comes before the version of the same replica.
   * @param time The cluster's time. Undefined: the node does not know it
   */
  valueTold(value: WireValue | null, version: string, expiresAt: number, time: number | undefined): void {
    if (value === null) return;
    if (expiresAt === 0) this.#answer = { status: "ok", value, version };
    else if (time === undefined || expiresAt <= time) this.askLeader();
    else this.#answer = { status: "ok", value, version, ...lifetimeAt(expiresAt, time) };
  }

  versionTold(epoch: number, number: number): void {
    if (this.#isOver) return;
    const differs = this.#epoch >= 0 && (this.#epoch !== epoch || this.#number !== number);
    if (differs) return this.askLeader();
    this.#epoch = epoch;
    this.#number = number;
    if (--this.#missing > 0) return;
    this.#isOver = true;
    if (this.#isLarge && this.#answer !== null) this.#reader.foundLarge(this.#answer);
    else this.#reader.found(this.#answer);
  }

  /** Like the two above, for a value that the node left out. */
  largeTold({ version, expiresAt, origin }: ReadResult, time: number | undefined): void {
    this.#isLarge = true;
    this.valueTold("", format(origin ?? version), expiresAt, time);
    this.versionTold(version[0], version[1]);
  }

  askLeader(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#reader.askLeader();
  }
}

/** As the leader tells it. The TTL is at least 1. */
export function lifetimeAt(expiresAt: number, time: number): { readonly expiresAt: number; readonly ttlMs: number } {
  return { expiresAt, ttlMs: Math.max(1, expiresAt - Math.ceil(time)) };
}

interface LineEvents {
  /** The node refused a read: it may have other slots now. */
  refused(): void;
  /** The node has not answered yet, and the leader is asked. */
  slow(): void;
  /**
   * The connection was lost, the reads had no time left, or the node is older and does not know
   * them.
   */
  failed(): void;
}

/** What one replica is asked for a read. */
interface AskedRead {
  readonly read: PendingRead;
  readonly row: string;
  readonly versionOnly: boolean;
}

/** The reads that one node gets together. */
class ReadLine implements Call {
  readonly op = "reads";
  readonly signal = undefined;
  readonly session: Session;
  readonly deadlineAtMs: number;
  id = 0;
  line = 0;
  bytes = 0;
  forgetSignal: (() => void) | null = null;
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

  get hasRoom(): boolean {
    return !this.#isSent && !this.#isAnswered && this.#rows.length < ROWS_MAX;
  }

  /** Whether it waits to be sent, and has no room. */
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
    // If this process itself was busy, the answer may be there, but not read yet.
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
      if (Array.isArray(found)) this.#tell(read, found, index, now);
      else isRefused = tellResult(read, (results as readonly OpResult[])[index], now) || isRefused;
    }
    if (isRefused) this.#on.refused();
  }

  /** The usual answer is a flat list. No object is made of its parts, because that takes longer. */
  #tell(read: PendingRead, found: readonly unknown[], index: number, time: number | undefined): void {
    const at = index * FOUND_FIELDS;
    if (at >= found.length) return read.askLeader(); // the answer had no room for it
    const [epoch, number] = [found[at] as number, found[at + 1] as number];
    if (this.#versionOnly[index] !== true)
      read.valueTold(found[at + 2] as WireValue | null, `${epoch}.${number}`, found[at + 4] as number, time);
    read.versionTold(epoch, number);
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
function tellResult(read: PendingRead, result: OpResult | undefined, time: number | undefined): boolean {
  if (result?.status !== "ok") {
    if (result?.["found"] === undefined) read.askLeader();
    else read.largeTold(result["found"] as ReadResult, time);
    return result !== undefined && result.code !== "TOO_LARGE"; // if not, the answer had no room for it
  }
  const found = result as ReadResult;
  if ("value" in result) read.valueTold(found.value, format(originOf(found)), found.expiresAt, time);
  read.versionTold(found.version[0], found.version[1]);
  return false;
}
