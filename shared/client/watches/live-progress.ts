// How far a live copy has got, and the callers that wait until it has a write (read-your-writes).
//
// The copy has a write once its cursor has passed that version (W2). That also holds for a key
// outside its prefix, and across a failover, because a later leader's versions are higher. An idle
// watch gets a cursor only every second, so a waiter asks the leader for one.
import { KvError } from "../../errors.ts";
import { compare, parsePair, type Version } from "../../model/record.ts";
import { monotonicMs } from "../../process/clock.ts";
import { parseCursor } from "../../protocol/cursor.ts";
import type { ReachedCursor } from "./change-feed.ts";
import { type Deadline, hasExpired, waitFor } from "../waits/deadline.ts";

/** A cursor stays below writes that are in flight, so a waiter asks again, with backoff. */
const ASK_MS_MIN = 2;
const ASK_MS_MAX = 100;

/** The version of a write, or its result. A `delete` that has found nothing has no version. */
export type Versioned = string | { readonly version?: string | undefined };

export class LiveProgress {
  #reached: ReachedCursor | undefined;
  /** Of the last changes. A write in doubt holds the cursor back, but not those of other keys. */
  #versions: ReadonlySet<string> | undefined;
  /** Made for the first one. */
  #waiters: Set<() => void> | undefined;
  #isClosed = false;

  /** On the monotonic clock: the copy has every write that was acknowledged before. */
  get currentAtMs(): number {
    return this.#reached?.asOfMs ?? Number.NEGATIVE_INFINITY;
  }

  /** @param versions Those of the changes that came with this cursor, if there were any. */
  advance(reached: ReachedCursor, versions: ReadonlySet<string> | undefined): void {
    this.#reached = reached;
    this.#versions = versions ?? this.#versions;
    if (this.#waiters) for (const waiter of this.#waiters) waiter();
  }

  close(): void {
    this.#isClosed = true;
    for (const waiter of this.#waiters ?? []) waiter();
  }

  /** @param ask Requests a cursor. @throws KvError BAD_REQUEST */
  async until(
    written: Versioned,
    deadline: Deadline,
    ask: () => void,
  ): Promise<"done" | "closed" | "deadline" | "aborted"> {
    const text = versionIn(written);
    const calledAtMs = monotonicMs();
    let hasIt = false as boolean;
    const isOver = (): boolean =>
      (hasIt ||= text === undefined ? this.currentAtMs >= calledAtMs : this.#has(text)) || this.#isClosed;
    const waiters = (this.#waiters ??= new Set());
    for (let askMs = ASK_MS_MIN; !isOver(); askMs = Math.min(2 * askMs, ASK_MS_MAX)) {
      if (hasExpired(deadline)) return "deadline";
      ask();
      const deadlineAtMs = Math.min(deadline.deadlineAtMs, monotonicMs() + askMs);
      const result = await waitFor({ deadlineAtMs, signal: deadline.signal }, (done) => {
        const waiter = (): void => void (isOver() && done());
        waiters.add(waiter);
        return () => waiters.delete(waiter);
      });
      if (result === "aborted") return result;
    }
    return hasIt ? "done" : "closed";
  }

  #has(version: string): boolean {
    const cursor = parseCursor(this.#reached?.cursor ?? "");
    if (cursor && compare(cursor.version, parsePair(version) as Version) >= 0) return true;
    return this.#versions?.has(version) === true;
  }
}

/** @throws KvError BAD_REQUEST */
function versionIn(written: Versioned): string | undefined {
  const isObject = typeof written === "object" && (written as unknown) !== null;
  const version = isObject ? written.version : written;
  if (typeof version === "string" && parsePair(version)) return version;
  if (isObject && version === undefined && "found" in written) return undefined;
  const advice = isObject && "then" in written ? ", not a promise: await the write first" : "";
  throw new KvError("BAD_REQUEST", `waitFor needs a version, such as 3.1042, or the result of a write${advice}`);
}
