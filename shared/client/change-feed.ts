// Subscribes to the leader's change stream, and resumes from the last cursor after a disconnect.
//
// The feed has its own connection, so a slow listener delays no operation. It caches no keys.
import { KvError } from "../errors.ts";
import { monotonicMs } from "../process/clock.ts";
import { clearInterval, setInterval, sleep } from "../process/timers.ts";
import type { WatchAnswer, WatchedChange } from "../protocol/client-messages.ts";
import { resumeFields, withTimeline } from "../protocol/cursor.ts";
import type { LeaderFinder } from "./connection/leader-finder.ts";
import { isTransient } from "./requests/retry-transient.ts";
import { backoffMs } from "./requests/retry.ts";
import type { Session } from "./connection/session.ts";

const DIAL_TIMEOUT_MS = 2_000;
/** The leader sends a heartbeat every second. */
const SILENT_MS_MAX = 5_000;
const CHECK_MS = 1_000;

export interface ReachedCursor {
  readonly cursor: string;
  /**
   * On the monotonic clock: every write acknowledged before this time has been delivered. With an
   * older leader, which does not report it, this is the time of arrival.
   */
  readonly asOfMs: number;
  /** For a follower: reports to the leader that everything up to the cursor is durable. */
  readonly acknowledge: () => void;
}

export interface FeedListener {
  /**
   * Discard all keys: a full listing follows.
   * @param isRewound A known version may come again with another value (W7).
   */
  reset(isRewound: boolean): void;
  /** The keys have no client prefix. */
  changed(changes: readonly WatchedChange[]): void;
  /** All changes up to this cursor are delivered, and they form a consistent state (W6). */
  reached(reached: ReachedCursor): void;
  /** The connection has ended. The feed reconnects unless the listener closes it. */
  failed(error: KvError, isTransient: boolean): void;
}

interface FeedOptions {
  readonly prefix: string;
  /** Stripped from the keys that the listener receives. */
  readonly clientPrefix: string;
  readonly since?: string | undefined;
  /** The follower's name, for `status`. A follower must acknowledge cursors. */
  readonly follower?: string | undefined;
}

export class ChangeFeed {
  readonly #finder: LeaderFinder;
  readonly #prefix: string;
  /** The length of the client's prefix. */
  readonly #hiddenChars: number;
  readonly #listener: FeedListener;
  readonly #follower: string | undefined;
  /** The cursor from which the next connection resumes. */
  #since: string | undefined;
  #session: Session | undefined;
  #isPaused = false;
  #receivedAtMs = 0;
  #wasAccepted = false;
  #isClosed = false;

  constructor(finder: LeaderFinder, { prefix, clientPrefix, since, follower }: FeedOptions, listener: FeedListener) {
    this.#finder = finder;
    this.#prefix = clientPrefix + prefix;
    this.#hiddenChars = clientPrefix.length;
    this.#since = since;
    this.#follower = follower;
    this.#listener = listener;
  }

  start(): void {
    void this.#run();
  }

  /**
   * Backpressure: stops reading from this connection. The leader buffers nothing for a slow
   * listener. A new connection starts unpaused.
   */
  pause(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#session?.pauseReading();
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#receivedAtMs = monotonicMs();
    this.#session?.resumeReading();
  }

  /** Drops the cursor and restarts with a full listing. */
  startOver(): void {
    this.#since = undefined;
    this.#session?.abandon("the watch restarts");
  }

  close(): void {
    this.#isClosed = true;
    this.#session?.abandon("the watch was closed");
  }

  async #run(): Promise<void> {
    await Promise.resolve(); // the caller gets the watch before it can end
    for (let attempt = 0; !this.#isClosed; attempt++) {
      const error = await this.#follow();
      if (this.#isClosed) return;
      this.#listener.failed(error, canReconnect(error, this.#wasAccepted));
      if (!this.#isClosed) await sleep(backoffMs(attempt));
    }
  }

  /** Watches over one connection. Returns why it ended. */
  async #follow(): Promise<KvError> {
    await this.#finder.wait({ deadlineAtMs: monotonicMs() + DIAL_TIMEOUT_MS, signal: undefined });
    const leader = this.#finder.session;
    if (!leader || this.#isClosed) return this.#finder.noLeader("for a watch");
    let session: Session | undefined;
    let check: NodeJS.Timeout | undefined;
    try {
      session = await this.#finder.open(leader.address, { timeoutMs: DIAL_TIMEOUT_MS });
      if (this.#isClosed) return new KvError("CANCELLED", "the watch was closed");
      const used = session;
      this.#session = used;
      this.#receivedAtMs = monotonicMs();
      let receivedBytes = used.receivedBytes;
      check = setInterval(() => {
        if (used.receivedBytes !== receivedBytes) this.#receivedAtMs = monotonicMs(); // a large value on a slow link
        ({ receivedBytes } = used);
        if (!this.#isPaused && monotonicMs() - this.#receivedAtMs > SILENT_MS_MAX) used.abandon("the leader is silent");
      }, CHECK_MS);
      const about = {
        ...(this.#since !== undefined && resumeFields(this.#since)),
        ...(this.#follower !== undefined && { follower: this.#follower, acknowledges: true }),
      };
      const onAnswer = (answer: WatchAnswer): void => this.#received(used, answer);
      await used.call({ op: "watch", prefix: this.#prefix, ...about }, onAnswer, { timeoutMs: SILENT_MS_MAX });
      return new KvError("LOST", "the leader ended the watch");
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      if (error.code === "NOT_LEADER") this.#finder.notLeader(leader, error.details["leader"]);
      return error;
    } finally {
      clearInterval(check);
      this.#session = undefined;
      this.#isPaused = false;
      await session?.close();
    }
  }

  #received(session: Session, { reset, rewound, changes = [], cursor, timeline, asOf, token }: WatchAnswer): void {
    if (this.#isClosed) return;
    this.#wasAccepted = true;
    this.#receivedAtMs = monotonicMs();
    if (reset === true) {
      this.#since = undefined; // the listener has dropped the state that it belongs to
      this.#listener.reset(rewound === true);
    }
    if (changes.length > 0 && !this.#isClosed)
      this.#listener.changed(this.#hiddenChars === 0 ? changes : this.#withoutPrefix(changes));
    if (cursor === undefined || this.#isClosed) return;
    this.#since = withTimeline(cursor, timeline);
    const acknowledge = (): void => {
      // If this acknowledgement is lost, the next one covers it.
      if (token !== undefined) session.call({ op: "ping", stored: token }).catch(() => {});
    };
    this.#listener.reached({
      cursor: this.#since,
      asOfMs: Math.min(asOf ?? Infinity, this.#receivedAtMs),
      acknowledge,
    });
  }

  /** Drops a key that equals the prefix, because it would become the empty key. */
  #withoutPrefix(changes: readonly WatchedChange[]): readonly WatchedChange[] {
    const own = changes.filter(({ key }) => key.length > this.#hiddenChars);
    return own.map((change) => ({ ...change, key: change.key.slice(this.#hiddenChars) }));
  }
}

/** @param hasWorked Whether the leader has accepted this watch before. */
function canReconnect(error: KvError, hasWorked: boolean): boolean {
  if (error.code === "OVERLOADED") return hasWorked;
  return error.code === "NODE_UNREACHABLE" || isTransient(error);
}
