// The calls of one client that wait for one of two copies (M11).
//
// They share one poll: after each backoff, one of them is sent again as a probe, and the others
// follow when it gets through. So the load on the leader does not grow with their number, and they
// need no budget for retries.
import { clearTimeout, setTimeout } from "../../process/timers.ts";
import { backoffMs, type Deadline, waitFor, type WaitResult } from "./deadline.ts";

export interface WaitingCall {
  /** False while it has to follow an earlier operation on its key. */
  readonly mayProbe: boolean;
}

interface Poll {
  /** With the function that wakes each. A refused probe returns to the end. */
  readonly calls: Map<WaitingCall, () => void>;
  timer?: NodeJS.Timeout;
}

export class NodeWaits {
  readonly #polls = new Map<string, Poll>();
  /** The calls whose latest attempt is a probe, with their nodes. */
  readonly #probes = new WeakMap<WaitingCall, string>();

  /**
   * Resolves when the call should be sent again. Never rejects.
   * @param times How often it has waited, with this time.
   */
  wait(call: WaitingCall, node: string, times: number, deadline: Deadline): Promise<WaitResult> {
    this.#probes.delete(call);
    return waitFor(deadline, (wake) => {
      const poll: Poll = this.#polls.get(node) ?? { calls: new Map() };
      this.#polls.set(node, poll);
      poll.calls.set(call, wake);
      if (poll.calls.size === 1) this.#probeLater(node, poll, times);
      return () => {
        poll.calls.delete(call);
        if (poll.calls.size > 0) return;
        clearTimeout(poll.timer);
        this.#polls.delete(node);
      };
    });
  }

  /** The leader has given the call its final answer. If it was a probe, the others follow. */
  answered(call: WaitingCall): void {
    const node = this.#probes.get(call);
    if (node === undefined) return;
    for (const wake of this.#polls.get(node)?.calls.values() ?? []) wake();
  }

  #probeLater(node: string, poll: Poll, times: number): void {
    poll.timer = setTimeout(() => {
      this.#probeLater(node, poll, times + 1);
      for (const [call, wake] of poll.calls) {
        if (!call.mayProbe) continue;
        this.#probes.set(call, node);
        return wake();
      }
    }, backoffMs(times));
  }
}
