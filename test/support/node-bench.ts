// The pure core of a storage node with an engine in memory, for tests of single protocol rules.
//
// Writes become durable only when the test calls `sync`. So a test sees which answers come before
// and which after that. `crash` starts a new node on the same disk.
import { assert } from "../../shared/assert.ts";
import type { Incarnation, Stamp, Version } from "../../shared/model/record.ts";
import { HELLO } from "../../shared/protocol/version.ts";
import { slotOf } from "../../shared/model/hash.ts";
import { StorageNode, type NodeEffect } from "../../storage-node/core/node.ts";
import { MemoryDisk, MemoryEngine } from "./engine/memory-engine.ts";

export type Message = Readonly<Record<string, unknown>>;

/** The identity of the node. */
export const CLUSTER = "c0000000-0000-4000-8000-000000000001";
export const INCARNATION = "a0000000-0000-4000-8000-000000000001" as Incarnation;
export const NODE_A = { cluster: CLUSTER, node: "A", incarnation: INCARNATION };
export const SEED = 7;

/** A key for all tests, and its slot. */
export const KEY = "apple";
export const SLOT = slotOf(KEY, SEED);
/** The first stamp of every slot. */
export const FIRST: Stamp = [1, 1];

export const OK = { status: "ok" };

export class NodeBench {
  readonly disk = new MemoryDisk(INCARNATION);
  /** The node's monotonic clock. */
  now = 0;
  #engine!: MemoryEngine;
  #node!: StorageNode;
  #id = 0;
  #answers: Message[] = [];

  /** A new node, which belongs to no cluster. */
  constructor() {
    this.#open();
  }

  /** Node A without slots. The leader of epoch 1 has greeted it. */
  static adopted(): NodeBench {
    const bench = new NodeBench();
    bench.send({ op: "adopt", ...NODE_A, seed: SEED, epoch: 1 });
    bench.sync();
    bench.greet();
    return bench;
  }

  /** Node A as a member of these slots. */
  static member(slots: readonly number[] = [SLOT]): NodeBench {
    const bench = NodeBench.adopted();
    bench.ask([{ op: "install", slots, stamp: FIRST, committed: FIRST, first: true }]);
    return bench;
  }

  get node(): StorageNode {
    return this.#node;
  }

  /** Sends the hello with which a leader begins each connection. */
  greet(): void {
    this.send({ ...HELLO, cluster: CLUSTER, leader: "127.0.0.1:7401" });
  }

  /** Sends a message. Returns the answers that came at once. */
  send(message: Message): Message[] {
    this.#carryOut(this.#node.handle({ type: "lines", peer: 1, lines: [{ id: ++this.#id, ...message }] }, this.now));
    return this.#taken();
  }

  /** Sends a batch. Returns the answers that came at once. */
  line(ops: readonly Message[], epoch = 1): Message[] {
    return this.send({ op: "batch", ...NODE_A, epoch, ops });
  }

  /** Makes all writes durable. Returns the answers that have waited for that, in order. */
  sync(): Message[] {
    this.#engine.sync();
    return this.#taken();
  }

  /** Sends a message, and syncs until it is answered. */
  settle(message: Message): Message {
    const answers = this.send(message);
    while (this.#engine.unsynced > 0) answers.push(...this.sync());
    const [answer] = answers;
    assert(answer !== undefined && answers.length === 1, "one line has one answer");
    return answer;
  }

  /**
   * Sends a batch, and returns its results. If the whole batch was refused, returns that answer.
   */
  ask(ops: readonly Message[], epoch = 1): readonly Message[] {
    const answer = this.settle({ op: "batch", ...NODE_A, epoch, ops });
    return answer["status"] === "ok" ? (answer["results"] as Message[]) : [answer];
  }

  /**
   * Crashes and restarts the node. Of the records that were not durable, the first `kept` survive.
   */
  crash(kept = 0): void {
    this.#engine.syncPartly(kept);
    this.#answers = [];
    this.#open();
  }

  #open(): void {
    const durable = (position: number): void => this.#carryOut(this.#node.handle({ type: "durable", position }));
    const failed = (error: Error): never => {
      throw error;
    };
    this.#engine = new MemoryEngine(this.disk, { durable, failed });
    this.#node = new StorageNode(this.#engine, () => 0);
  }

  #carryOut(effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      assert(effect.type === "answer", "the bench has no other nodes to call");
      this.#answers.push(effect.message as Message);
    }
  }

  #taken(): Message[] {
    const answers = this.#answers;
    this.#answers = [];
    return answers;
  }
}

// Operations on KEY, or on SLOT.

export function read(stamp: Stamp = FIRST): Message {
  return { op: "read", slot: SLOT, stamp, key: KEY };
}

export function write(version: Version, value: string | null = "value", stamp: Stamp = FIRST): Message {
  return { op: "write", slot: SLOT, stamp, key: KEY, version, value };
}

export function copy(version: Version, stamp: Stamp): Message {
  return { ...write(version, "copy", stamp), op: "copy" };
}

/** One step of moving SLOT. */
export function step(op: "seal" | "incoming" | "copied" | "drop", stamp: Stamp): Message {
  return { op, slots: [SLOT], stamp };
}

export function install(stamp: Stamp, committed: Stamp = stamp): Message {
  return { op: "install", slots: [SLOT], stamp, committed };
}

/** The answer to a step that is refused for SLOT. */
export function refused(code: string): Message {
  return { status: "ok", refused: [[SLOT, code]] };
}
