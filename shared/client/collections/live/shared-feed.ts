// One watch that many live lists of a client share. It wakes those that a change concerns (I13).
//
// It never resumes from a cursor. After a disconnect it begins at "now", and wakes every list. So
// neither the length of an outage nor a rollback of the cluster can hide a change.
import type { KvError } from "../../../errors.ts";
import type { WatchedChange } from "../../../protocol/client-messages.ts";
import type { LeaderFinder } from "../../connection/leader-finder.ts";
import { isFinal } from "../../requests/retries/retry-transient.ts";
import { ChangeFeed, type FeedListener } from "../../watches/change-feed.ts";
import type { DeclaredIndex } from "../model/format.ts";
import { MultiMap } from "./multi-map.ts";
import { subjectsOfChange } from "./subjects.ts";

export interface Subscriber {
  readonly index: DeclaredIndex;
  wake(): void;
  close(error: KvError): void;
}

/** By connection, because an application may call `prefix` and `collection` for each request. */
const FEEDS = new WeakMap<LeaderFinder, Map<string, SharedFeed>>();

export class SharedFeed implements FeedListener {
  readonly #feed: ChangeFeed;
  readonly #unregister: () => void;
  readonly #subjectsOf = new Map<Subscriber, readonly string[]>();
  readonly #bySubject = new MultiMap<Subscriber>();
  /** Those that subscribers have queried, by their JSON. */
  readonly #indexes = new Map<string, DeclaredIndex>();
  readonly #logs = new Set<Set<string>>();
  #isEstablished = false;
  #wasReset = false;

  /**
   * The feed of the keys that begin with `base + prefix`. It ends with its last subscriber.
   * @param base Is no part of the subjects.
   */
  static of(finder: LeaderFinder, base: string, prefix = ""): SharedFeed {
    const feeds = FEEDS.get(finder) ?? new Map<string, SharedFeed>();
    const feed = feeds.get(base + prefix) ?? new SharedFeed(finder, base, prefix, () => feeds.delete(base + prefix));
    FEEDS.set(finder, feeds.set(base + prefix, feed));
    return feed;
  }

  private constructor(finder: LeaderFinder, clientPrefix: string, prefix: string, unregister: () => void) {
    this.#unregister = unregister;
    this.#feed = new ChangeFeed(finder, { prefix, clientPrefix, since: "now" }, this);
    this.#feed.start();
  }

  /** Every subscriber is woken when this becomes true. */
  get isEstablished(): boolean {
    return this.#isEstablished;
  }

  /** Replaces the subjects that the subscriber had. */
  subscribe(subscriber: Subscriber, subjects: readonly string[]): void {
    this.#dropSubjects(subscriber);
    if (!this.#subjectsOf.has(subscriber)) this.#indexes.set(JSON.stringify(subscriber.index), subscriber.index);
    this.#subjectsOf.set(subscriber, subjects);
    for (const subject of subjects) this.#bySubject.add(subject, subscriber);
  }

  unsubscribe(subscriber: Subscriber): void {
    this.#dropSubjects(subscriber);
    if (!this.#subjectsOf.delete(subscriber) || this.#subjectsOf.size > 0) return;
    this.#feed.close();
    this.#unregister();
  }

  #dropSubjects(subscriber: Subscriber): void {
    for (const subject of this.#subjectsOf.get(subscriber) ?? []) this.#bySubject.delete(subject, subscriber);
  }

  /** Runs a read that learns its subjects only at its end. It gets the keys that change meanwhile. */
  async logging<Result>(read: (changed: ReadonlySet<string>) => Promise<Result>): Promise<Result> {
    const log = new Set<string>();
    this.#logs.add(log);
    try {
      return await read(log);
    } finally {
      this.#logs.delete(log);
    }
  }

  started(): void {
    this.#isEstablished = true;
    this.#wakeAll();
  }

  changed(changes: readonly WatchedChange[]): void {
    const indexes = [...this.#indexes.values()];
    for (const log of this.#logs) for (const { key } of changes) log.add(key);
    for (const subject of new Set(changes.flatMap((change) => subjectsOfChange(change, indexes))))
      for (const subscriber of this.#bySubject.get(subject)) subscriber.wake();
  }

  /** The listing that follows does not name the keys that are gone (W4). */
  reset(): void {
    this.#wasReset = true;
  }

  reached(): void {
    if (this.#wasReset) this.#wakeAll();
    this.#wasReset = false;
  }

  failed(error: KvError, isTransient: boolean): void {
    this.#isEstablished = false;
    if (isTransient && !isFinal(error)) return this.#feed.startOver("now");
    for (const subscriber of this.#subjectsOf.keys()) subscriber.close(error);
  }

  #wakeAll(): void {
    for (const subscriber of this.#subjectsOf.keys()) subscriber.wake();
  }
}
