// The latest version that a session knows its leader to have issued. A retry names it, so that the
// next leader can tell the values from before the first attempt from those after it (C8).
//
// A client's own answers say nothing about the writes of others. So a session that writes pings its
// leader twice a second, and the first write after a longer silence waits for that ping, if its
// timeout leaves the time. An idle session sends nothing.
import { parsePair, ZERO } from "../../model/record.ts";
import { monotonicMs } from "../../process/clock.ts";

/** Writes that ended this long before a call never make its outcome unknown. */
const AGE_MS_MAX = 1_000;
const PING_AFTER_MS = AGE_MS_MAX / 2;
/** One for the ping, and two that remain for the write, which also waits for the replicas' disks. */
const ROUND_TRIPS_MIN = 3;

/** Resolves with the leader's latest version. Another coordinator does not name it. */
type Ping = () => Promise<string | undefined>;

export class LatestVersion {
  #version = "0.0";
  #epoch = 0;
  /** The prefix of this epoch's versions. */
  #epochText = "0.";
  /** When the leader was last asked, if it has answered since. On the monotonic clock. */
  #askedAtMs = monotonicMs();
  /** Of the hello, or of the latest ping. */
  #roundTripMs = 0;
  #ping: Ping | undefined;
  #isPinging = false;
  readonly #waiting = new Set<() => void>();

  get version(): string {
    return this.#version;
  }

  get epoch(): number {
    return this.#epoch;
  }

  /** Whether the leader owes the answer to a ping, for which writes may be waiting. */
  get isPinging(): boolean {
    return this.#isPinging;
  }

  /** Call it when the hello is answered. Otherwise the version always counts as recent. */
  refreshWith(ping: Ping): void {
    this.#ping = ping;
    this.#roundTripMs = monotonicMs() - this.#askedAtMs;
  }

  /**
   * Whether a write may be sent. If not, `onRefresh` says when to ask again.
   * @param calledAtMs When the write was called, on the monotonic clock.
   * @param deadlineAtMs Of the write, if the wait counts towards it.
   */
  isRecentFor(calledAtMs: number, deadlineAtMs = Infinity): boolean {
    const ageMs = calledAtMs - this.#askedAtMs;
    if (ageMs < PING_AFTER_MS || !this.#ping) return true;
    if (!this.#isPinging) void this.#refresh(this.#ping);
    return ageMs < AGE_MS_MAX || deadlineAtMs - monotonicMs() < ROUND_TRIPS_MIN * this.#roundTripMs;
  }

  /** Returns a function that unsubscribes. */
  onRefresh(callback: () => void): () => void {
    this.#waiting.add(callback);
    return () => void this.#waiting.delete(callback);
  }

  /**
   * Nearly all versions are from the known epoch, so a prefix check saves parsing them. Within an
   * epoch, a longer version is a later one.
   */
  note(version: unknown): void {
    if (typeof version !== "string") return;
    if (version.startsWith(this.#epochText)) {
      const longer = version.length - this.#version.length;
      if (longer > 0 || (longer === 0 && version > this.#version)) this.#version = version;
      return;
    }
    const [epoch] = parsePair(version) ?? ZERO;
    if (epoch <= this.#epoch) return;
    this.#epoch = epoch;
    this.#epochText = `${epoch}.`;
    this.#version = version;
  }

  /** Never rejects. If the ping fails, the writes find out why. An older version is always safe. */
  async #refresh(ping: Ping): Promise<void> {
    const askedAtMs = monotonicMs();
    this.#isPinging = true;
    this.note(await ping().catch(() => undefined));
    this.#isPinging = false;
    this.#askedAtMs = askedAtMs;
    this.#roundTripMs = monotonicMs() - askedAtMs;
    for (const callback of this.#waiting) callback();
  }
}
