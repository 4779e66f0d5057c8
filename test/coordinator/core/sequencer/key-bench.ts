// A whole sequencer with one key, on three replicas that hold it and answer when a test says so.
import { Journals } from "../../../../coordinator/core/transactions/journals.ts";
import type { OpListener } from "../../../../coordinator/core/replicas/link.ts";
import type { Epoch, EpochOptions } from "../../../../coordinator/core/epoch.ts";
import type { Outcome, ReadOperation, WriteOperation } from "../../../../coordinator/core/sequencer/operation.ts";
import { Sequencer } from "../../../../coordinator/core/sequencer/sequencer.ts";
import type { Slot } from "../../../../coordinator/core/sequencer/slot.ts";
import type { KvError } from "../../../../shared/errors.ts";
import { resolved } from "../../../../coordinator/core/coroutine.ts";
import type { DataOp, OpResult, ReadOp, ReadResult } from "../../../../shared/protocol/node-messages.ts";
import type { RequestOf, UpdateName } from "../../../../shared/protocol/operations.ts";
import { compare, format, type NodeId, type WireValue } from "../../../../shared/model/record.ts";
import { Timers } from "../../../../shared/timers.ts";
import { oneSlot, SLOT } from "./one-slot.ts";

export const DEADLINE_MS = 1_000;

/** An update as a client sends it, without the fields that all have. */
export type Update = { readonly [Name in UpdateName]: Omit<RequestOf<Name>, "id" | "key"> }[UpdateName];

interface Question {
  readonly node: NodeId;
  readonly op: DataOp;
  readonly listener: OpListener;
  /** Whether it asks for a value that was left out. */
  readonly wantsLarge: boolean;
}

/** What a replica holds. Its version is 1.`number`. */
export function at(number: number, value: string | null, more: Partial<ReadResult> = {}): ReadResult {
  return { status: "ok", version: [1, number], value, expiresAt: 0, ...more };
}

export class KeyBench {
  readonly epoch: Epoch;
  readonly timers = new Timers(0);
  readonly slot: Slot;
  readonly sequencer: Sequencer;
  /** By node. */
  readonly held: Record<string, ReadResult> = { A: at(0, "before"), B: at(0, "before"), C: at(0, "before") };
  /** By number of the operation. */
  readonly results: Record<number, Outcome> = {};
  /** The value is so large that replicas leave it out, unless they are asked for it alone. */
  isLarge = false;
  #open: Question[] = [];
  #ids = 0;

  /** @param held What A, B and C hold. Default: "before", with version 1.0 */
  constructor(held: readonly ReadResult[] = [], options: Partial<EpochOptions> = {}) {
    held.forEach((result, index) => (this.held["ABC".charAt(index)] = result));
    const nodes = {
      send: (node: NodeId, op: DataOp, listener: OpListener) =>
        void this.#open.push({ node, op, listener, wantsLarge: false }),
      sendLarge: (node: NodeId, op: DataOp, listener: OpListener) =>
        void this.#open.push({ node, op, listener, wantsLarge: true }),
    };
    // The versions of this leader are higher than what the replicas hold.
    const { slot, epoch } = oneSlot(nodes, this.timers, { number: 3, ...options });
    this.epoch = epoch;
    this.slot = slot;
    this.sequencer = new Sequencer(
      epoch,
      new Journals(epoch, 0, () => resolved<KvError | undefined>(undefined)),
      () => false,
    );
  }

  /** How each operation has ended: a version, "value version" of a read, or an error code. */
  get outcomes(): Record<number, string> {
    return Object.fromEntries(Object.entries(this.results).map(([id, outcome]) => [id, textOf(outcome)]));
  }

  /** Versions that were sent and not answered, as "node version=value". */
  get writing(): string[] {
    return this.#open.flatMap(({ node, op }) =>
      op.op === "write" ? [`${node} ${format(op.version)}=${op.value as string}`] : [],
    );
  }

  /** Nodes that were asked for a large value and have not sent it. */
  get sendingLarge(): string {
    return this.#open.flatMap(({ node, wantsLarge }) => (wantsLarge ? [node] : [])).join("");
  }

  /** The node of each unanswered read. */
  get reading(): string {
    return this.#open.flatMap(({ node, op }) => (op.op === "read" ? [node] : [])).join("");
  }

  put(value: string, change: Partial<WriteOperation> = {}): number {
    return this.#write({ op: "put", value, update: undefined, ...change });
  }

  update(request: Update, change: Partial<WriteOperation> = {}): number {
    const update = { id: 0, key: "k", ...request } as RequestOf<UpdateName>;
    return this.#write({ op: request.op, value: null, update, ...change });
  }

  #write(change: Pick<WriteOperation, "op" | "value" | "update">): number {
    const id = ++this.#ids;
    const nothing = { bytes: 0, ttlMs: 0, expiresAt: 0, operation: "", earliest: undefined, report: false };
    const operation: WriteOperation = { type: "write", ...this.#about(id), ...nothing, ...change };
    this.sequencer.write(operation, (outcome) => void (this.results[id] = outcome));
    return id;
  }

  get(change: Partial<ReadOperation> = {}): number {
    const id = ++this.#ids;
    const operation: ReadOperation = { type: "read", ...this.#about(id), omitsLarge: false, ...change };
    this.sequencer.read(operation, (outcome) => void (this.results[id] = outcome));
    return id;
  }

  #about(id: number): Omit<ReadOperation, "type" | "omitsLarge"> {
    const startedAt = this.timers.now;
    const deadline = startedAt + DEADLINE_MS;
    return { client: 1, id, key: "k", slot: SLOT, level: "quorum", deadline, startedAt };
  }

  /** These nodes execute and answer what they were sent so far. */
  answer(nodes: string): void {
    this.#execute(this.#take(nodes));
  }

  /** All nodes answer every read, also those that follow from their answers, and no write. */
  answerReads(): void {
    while (this.reading !== "") {
      const reads = this.#open.filter(({ op }) => op.op === "read");
      this.#open = this.#open.filter(({ op }) => op.op !== "read");
      this.#execute(reads);
    }
  }

  #execute(questions: readonly Question[]): void {
    for (const { node, op, listener, wantsLarge } of questions) {
      if (listener.isWanted?.() === false) listener.settled(node, { status: "error", code: "CANCELLED", message: "" });
      else if (op.op === "read" && this.isLarge && !wantsLarge) listener.leftOut?.(node, { ...this.#read(node, op) });
      else listener.settled(node, op.op === "read" ? this.#read(node, op) : this.#store(node, op));
    }
  }

  /** These nodes answer everything, also what follows from their answers. */
  settle(nodes = "ABC"): void {
    while (this.#open.some(({ node }) => nodes.includes(node))) this.answer(nodes);
  }

  refuse(nodes: string, code: "DISK_FULL" | "LOST" | "OVERLOADED" | "SUPERSEDED" = "DISK_FULL"): void {
    const refusal: OpResult = { status: "error", code, message: "refused" };
    for (const { node, listener } of this.#take(nodes)) listener.settled(node, refusal);
  }

  /** Time passes, in steps of 10 ms. */
  after(ms: number): void {
    for (const end = this.timers.now + ms; this.timers.now < end;)
      this.timers.advance(Math.min(end, this.timers.now + 10));
  }

  #take(nodes: string): readonly Question[] {
    const taken = this.#open.filter(({ node }) => nodes.includes(node));
    this.#open = this.#open.filter(({ node }) => !nodes.includes(node));
    return taken;
  }

  #read(node: NodeId, { versionOnly }: ReadOp): OpResult & ReadResult {
    const held = this.held[node] as ReadResult;
    return versionOnly === true ? ({ status: "ok", version: held.version } as ReadResult) : held;
  }

  #store(node: NodeId, op: DataOp): OpResult {
    const { version, value, expiresAt, operation, origin } = op as DataOp & ReadResult;
    if (compare(version, (this.held[node] as ReadResult).version) < 0)
      return { status: "error", code: "SUPERSEDED", message: "newer" };
    const more = { ...(operation !== undefined && { operation }), ...(origin && { origin }) };
    this.held[node] = { status: "ok", version, value, expiresAt, ...more };
    return { status: "ok" };
  }
}

function textOf(outcome: Outcome): string {
  if (outcome.type === "error") return outcome.error.code;
  return outcome.type === "written" ? format(outcome.version) : `${shown(outcome.value)} ${format(outcome.origin)}`;
}

function shown(value: WireValue | null): string {
  return typeof value === "string" ? value : JSON.stringify(value);
}
