// Subscribes to the leader's change stream, and resumes from the last cursor after a disconnect.
//
// The feeds of a client share one connection (connection/watch-hub.ts), which carries no
// operations. A feed is cheap: it has no timer, and caches no keys.
import type { KvError } from "../../errors.ts";
import type { WatchAnswer, WatchedChange } from "../../protocol/client-messages.ts";
import { resumeFields, withHistory } from "../../protocol/cursor.ts";
import type { LeaderFinder } from "../connection/leader-finder.ts";
import { hubOf, type WatchHub } from "../connection/watch-hub.ts";
import type { ReachedCursor, Subscription } from "../connection/watch-link.ts";
import { isTransient } from "../requests/retries/retry-transient.ts";

export type { ReachedCursor };

export interface FeedListener {
  /**
   * Discard all keys: a full listing follows.
   * @param isRewound A known version may come again with another value (W7).
   */
  reset(isRewound: boolean): void;
  /** The cursor that `since: "now"` stands for. */
  started?(cursor: string): void;
  /** The keys have no client prefix. */
  changed(changes: readonly WatchedChange[]): void;
  /**
   * All changes up to this cursor are delivered, and they form a consistent state (W6). Without
   * changes, it is called every second.
   */
  reached(reached: ReachedCursor): void;
  /** Changes were dropped (W9), so the cursors of other feeds do not hold for this one. */
  behind?(): void;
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
  /** Asks for the `commit` of each change of the key that equals the prefix (W11). */
  readonly siblings?: boolean;
}

export class ChangeFeed {
  readonly #hub: WatchHub;
  readonly #subscription: FeedSubscription;
  #isClosed = false;

  constructor(finder: LeaderFinder, options: FeedOptions, listener: FeedListener) {
    this.#hub = hubOf(finder);
    this.#subscription = new FeedSubscription(options, listener);
  }

  /** The listener gets no call before this one has returned. */
  start(): void {
    if (!this.#isClosed) this.#hub.add(this.#subscription);
  }

  /**
   * Backpressure, for this feed alone. What is in transit still arrives. The leader buffers nothing
   * for a slow listener.
   */
  pause(): void {
    this.#setPaused(true);
  }

  resume(): void {
    this.#setPaused(false);
  }

  /** Asks for the next cursor now. */
  requestCursor(): void {
    this.#subscription.link?.requestCursor(this.#subscription);
  }

  /** Drops the cursor and restarts, by default with a full listing. */
  startOver(since?: "now"): void {
    this.#subscription.since = since;
    if (!this.#subscription.link) return;
    this.#hub.remove(this.#subscription);
    this.start();
  }

  close(): void {
    this.#isClosed = true;
    this.#hub.remove(this.#subscription);
  }

  #setPaused(isPaused: boolean): void {
    const subscription = this.#subscription;
    if (subscription.isPaused === isPaused) return;
    subscription.isPaused = isPaused;
    subscription.link?.pauseChanged(subscription);
  }
}

/** Passes what the link receives to the listener. */
class FeedSubscription implements Subscription {
  link: Subscription["link"];
  isPaused = false;
  wasAccepted = false;
  failures = 0;
  /** The cursor from which the next link resumes. */
  since: string | undefined;
  readonly #prefix: string;
  /** The length of the client's prefix. */
  readonly #hiddenChars: number;
  readonly #follower: string | undefined;
  readonly #siblings: boolean;
  readonly #listener: FeedListener;

  constructor({ prefix, clientPrefix, since, follower, siblings = false }: FeedOptions, listener: FeedListener) {
    this.#prefix = clientPrefix + prefix;
    this.#hiddenChars = clientPrefix.length;
    this.since = since;
    this.#follower = follower;
    this.#siblings = siblings;
    this.#listener = listener;
  }

  get isFollower(): boolean {
    return this.#follower !== undefined;
  }

  request(): ReturnType<Subscription["request"]> {
    return {
      prefix: this.#prefix,
      ...(this.since !== undefined && resumeFields(this.since)),
      ...(this.#follower !== undefined && { follower: this.#follower, acknowledges: true }),
      ...(this.#siblings && { siblings: true }),
    };
  }

  received(answer: WatchAnswer): void {
    const { start, reset, rewound, changes = [] } = answer;
    // W2: a watch from "now" resumes at this cursor, even if no change has come yet.
    if (start !== undefined) {
      this.since = withHistory(start, answer);
      this.#listener.started?.(this.since);
    }
    if (reset === true) {
      this.since = undefined; // the listener drops the state that it belongs to
      this.#listener.reset(rewound === true);
    }
    if (changes.length > 0) this.#listener.changed(this.#hiddenChars === 0 ? changes : this.#withoutPrefix(changes));
  }

  reached(reached: ReachedCursor): void {
    this.since = reached.cursor;
    this.failures = 0;
    this.#listener.reached(reached);
  }

  behind(): void {
    this.#listener.behind?.();
  }

  failed(error: KvError): void {
    const canReconnect =
      error.code === "OVERLOADED" ? this.wasAccepted : error.code === "NODE_UNREACHABLE" || isTransient(error);
    this.#listener.failed(error, canReconnect);
  }

  /** Drops a key that equals the prefix, because it would become the empty key. */
  #withoutPrefix(changes: readonly WatchedChange[]): readonly WatchedChange[] {
    const own = changes.filter(({ key }) => key.length > this.#hiddenChars);
    return own.map((change) => ({ ...change, key: change.key.slice(this.#hiddenChars) }));
  }
}
