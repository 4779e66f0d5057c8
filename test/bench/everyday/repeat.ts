// Repeats a call in the load process, and times it. It needs no timer, which the synchronous calls
// of SQLite would starve.
import type { Measured } from "../load/load-process.ts";
import { Tally } from "../load/tally.ts";

export type Notify = (type: "measuring" | "measuredUntil") => void;

/** Each caller makes at least one call. */
export async function repeat(call: () => unknown, ms: number, notify: Notify, callers = 1): Promise<Measured> {
  const tally = new Tally();
  notify("measuring");
  const beganMs = performance.now();
  let nowMs = beganMs;
  const caller = async (): Promise<void> => {
    do {
      const startedMs = nowMs;
      await call();
      nowMs = performance.now();
      tally.done(nowMs - startedMs);
    } while (nowMs - beganMs < ms);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  notify("measuredUntil");
  return tally.measured((nowMs - beganMs) / 1_000);
}
