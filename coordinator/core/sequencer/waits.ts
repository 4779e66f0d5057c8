// The timing of an operation that asks the nodes several times: a transaction or a scan. For the
// slow log, it keeps when the first request was sent, and which nodes held up the longest one.
import { SLOW_MS } from "../../../shared/limits.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { DataOp, OpResult } from "../../../shared/protocol/node-messages.ts";
import type { Future } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import { NEVER_SENT, type Timing } from "./operation.ts";

/** A shorter wait names no node, so that a fast operation does not list any. */
const NAMED_MS_MIN = SLOW_MS / 10;

export class Waits implements Timing {
  sentAt: number | undefined;
  slowest = NEVER_SENT.slowest;
  readonly #epoch: Epoch;
  #longestMs = NAMED_MS_MIN;

  constructor(epoch: Epoch) {
    this.#epoch = epoch;
  }

  /** Notes a request that the operation has waited for until now. */
  add(request: Timing | undefined): void {
    if (request?.sentAt === undefined) return;
    const { sentAt } = request;
    this.sentAt = Math.min(this.sentAt ?? sentAt, sentAt);
    const waitedMs = this.#epoch.timers.now - sentAt;
    if (waitedMs <= this.#longestMs) return;
    this.#longestMs = waitedMs;
    this.slowest = request.slowest;
  }

  /** `Peers.ask`, timed. */
  ask(node: NodeId, op: DataOp, timeoutMs?: number): Future<OpResult> {
    const sentAt = Math.floor(this.#epoch.timers.now);
    const answer = this.#epoch.peers.ask(node, op, timeoutMs);
    answer.whenDone(() => this.add({ sentAt, slowest: [node] }));
    return answer;
  }
}
