// Hears from the leader how keys change, for as long as somebody listens.
//
// It has a connection of its own, so that a slow listener delays no operation. When that ends, it
// finds the leader and goes on from its last cursor. It remembers no keys.
import { KvError } from "../errors.ts";
import { monotonicMs } from "../process/clock.ts";
import type { WatchAnswer, WatchedChange } from "../protocol/client-messages.ts";
import { resumeFields, withTimeline } from "../protocol/cursor.ts";
import type { LeaderFinder } from "./connection/leader-finder.ts";
import { isTransient } from "./requests/retry-transient.ts";
import { backoffMs } from "./requests/retry.ts";
import type { Session } from "./connection/session.ts";

const DIAL_TIMEOUT_MS = 2_000;
/** The leader sends something every second. */
const SILENT_MS_MAX = 5_000;
const CHECK_MS = 1_000;

export interface ReachedCursor {
  readonly cursor: string;
  /**
   * On the monotonic clock: every write that was confirmed before this time has been delivered. An
   * older leader does not say it, and then it is the time of arrival.
   */
  readonly asOfMs: number;
  /** For a follower: reports to the leader that everything up to the cursor is durable. */
  readonly acknowledge: () => void;
}

export interface FeedListener {
  /**
   * Forget all keys: the present ones follow.
   * @param isRewound A known version may come again with another value (W7).
   */
  reset(isRewound: boolean): void;
  /** The keys have no client prefix. */
  changed(changes: readonly WatchedChange[]): void;
  /** Everything up to here was told, and the keys were like that at one moment (W6). */
  reached(reached: ReachedCursor): void;
  /**
   * The connection has ended. Unless the listener closes the feed, it tries again.
   * @param isTransient Whether that can help
   */
  failed(error: KvError, isTransient: boolean): void;
}

interface FeedOptions {
  readonly prefix: string;
  /** The listener gets the keys without it. */
  readonly clientPrefix: string;
  readonly since?: string | undefined;
  /** The name of the listener's copy, for `status`. The listener has to acknowledge cursors. */
  readonly follower?: string | undefined;
}

export class ChangeFeed {
  readonly #finder: LeaderFinder;
  readonly #prefix: string;
  /** This many characters at the beginning of each key belong to the client's prefix. */
  readonly #hiddenChars: number;
  readonly #listener: FeedListener;
  readonly #follower: string | undefined;
  /** The cursor with which the next connection begins. */
  #since: string | undefined;
  #session: Session | undefined;
  #isPaused = false;
  #heardAtMs = 0;
  /** Whether the leader has accepted the watch before. */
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

  /** Call it once. */
  start(): void {
    void this.#run();
  }

  /**
   * Reads nothing more from this connection. The leader keeps nothing for a slow listener. Another
   * connection begins without a pause.
   */
  pause(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#session?.pauseReading();
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#heardAtMs = monotonicMs();
    this.#session?.resumeReading();
  }

  /** Begins again with all present keys. */
  startOver(): void {
    this.#since = undefined;
    this.#session?.abandon("the watch begins again");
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
      if (!this.#isClosed) await new Promise((resolve) => setTimeout(resolve, backoffMs(attempt)));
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
      this.#heardAtMs = monotonicMs();
      let receivedBytes = used.receivedBytes;
      check = setInterval(() => {
        if (used.receivedBytes !== receivedBytes) this.#heardAtMs = monotonicMs(); // a large value on a slow link
        ({ receivedBytes } = used);
        if (!this.#isPaused && monotonicMs() - this.#heardAtMs > SILENT_MS_MAX) used.abandon("the leader is silent");
      }, CHECK_MS);
      const about = {
        ...(this.#since !== undefined && resumeFields(this.#since)),
        ...(this.#follower !== undefined && { follower: this.#follower, acknowledges: true }),
      };
      const heard = (answer: WatchAnswer): void => this.#heard(used, answer);
      await used.call({ op: "watch", prefix: this.#prefix, ...about }, heard, { timeoutMs: SILENT_MS_MAX });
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

  #heard(session: Session, { reset, rewound, changes = [], cursor, timeline, asOf, token }: WatchAnswer): void {
    if (this.#isClosed) return;
    this.#wasAccepted = true;
    this.#heardAtMs = monotonicMs();
    if (reset === true) {
      this.#since = undefined; // the listener has dropped the state that it belongs to
      this.#listener.reset(rewound === true);
    }
    if (changes.length > 0 && !this.#isClosed)
      this.#listener.changed(this.#hiddenChars === 0 ? changes : this.#withoutPrefix(changes));
    if (cursor === undefined || this.#isClosed) return;
    this.#since = withTimeline(cursor, timeline);
    const acknowledge = (): void => {
      // If it is lost, the next one makes up for it.
      if (token !== undefined) session.call({ op: "ping", stored: token }).catch(() => {});
    };
    this.#listener.reached({ cursor: this.#since, asOfMs: Math.min(asOf ?? Infinity, this.#heardAtMs), acknowledge });
  }

  /** Leaves out a key that is nothing but the prefix: without it, no client could name that key. */
  #withoutPrefix(changes: readonly WatchedChange[]): readonly WatchedChange[] {
    const own = changes.filter(({ key }) => key.length > this.#hiddenChars);
    return own.map((change) => ({ ...change, key: change.key.slice(this.#hiddenChars) }));
  }
}

/** Whether it helps to try again. @param hasWorked Whether the watch was connected before */
function canReconnect(error: KvError, hasWorked: boolean): boolean {
  if (error.code === "OVERLOADED") return hasWorked;
  return error.code === "NODE_UNREACHABLE" || isTransient(error);
}
