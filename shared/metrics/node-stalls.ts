// Detects slow storage nodes from their event loop and disk delays, and describes the stall for the
// log and the shell.

import { STALL_MS } from "../limits.ts";

export interface NodeDelays {
  /** The longest time that the event loop was blocked in the last ten seconds. */
  readonly eventLoopDelayMs: number;
  /** The slowest write to its disk in the last ten seconds. */
  readonly diskDelayMs: number;
}

/** A node with longer delays reports them in its log. */
export const STALLED: NodeDelays = { eventLoopDelayMs: STALL_MS, diskDelayMs: STALL_MS };

const SLOW_MS_MIN = 50;
const SLOW_TIMES = 3;

/** The delays from which a node counts as slow, relative to the median of all nodes. */
export function slowLimits(nodes: readonly { readonly [Name in keyof NodeDelays]: number | null }[]): NodeDelays {
  const limitOf = (name: keyof NodeDelays): number => {
    const sorted = nodes.map((node) => node[name] ?? 0).sort((a, b) => a - b);
    const median = sorted[Math.floor((sorted.length - 1) / 2)] ?? 0;
    return Math.min(STALL_MS, Math.max(SLOW_MS_MIN, SLOW_TIMES * median));
  };
  return { eventLoopDelayMs: limitOf("eventLoopDelayMs"), diskDelayMs: limitOf("diskDelayMs") };
}

/** What was slow, such as `writes to its disk take 812 ms`. Undefined if nothing was. */
export function slownessText(delays: NodeDelays, limits: NodeDelays): string | undefined {
  const { eventLoopDelayMs, diskDelayMs } = delays;
  const disk = `writes to its disk take up to ${Math.round(diskDelayMs)} ms`;
  const loop = `its process stalled for ${Math.round(eventLoopDelayMs)} ms (a busy CPU, or a disk that hung)`;
  const slow = [
    ...(diskDelayMs >= limits.diskDelayMs ? [disk] : []),
    // If the node waited for its disk, only the disk is to blame.
    ...(eventLoopDelayMs - diskDelayMs >= limits.eventLoopDelayMs ? [loop] : []),
  ];
  return slow.length === 0 ? undefined : slow.join("; ");
}
