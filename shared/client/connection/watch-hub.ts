// Keeps the watches of one client connected to the leader, through failovers and disconnects.
//
// All of them share one connection, one search for the leader and one timer for retries. Only a
// follower gets a connection of its own (watch-link.ts).
import { randomUUID } from "node:crypto";
import { KvError } from "../../errors.ts";
import { clearTimeout, setTimeout } from "../../process/timers.ts";
import { backoffMs } from "../waits/deadline.ts";
import type { LeaderFinder } from "./leader-finder.ts";
import type { Session } from "./session.ts";
import { OwnLink, SharedLink, type Subscription } from "./watch-link.ts";
import { CallDeadline } from "./takeover-signs.ts";

const DIAL_TIMEOUT_MS = 2_000;

const HUBS = new WeakMap<LeaderFinder, WatchHub>();

export function hubOf(finder: LeaderFinder): WatchHub {
  const hub = HUBS.get(finder) ?? new WatchHub(finder);
  HUBS.set(finder, hub);
  return hub;
}

export class WatchHub {
  readonly #finder: LeaderFinder;
  readonly #owner = randomUUID();
  /** Subscriptions that need a link now, and those that need one after a backoff. */
  readonly #waiting = new Set<Subscription>();
  readonly #retrying = new Set<Subscription>();
  #retry: NodeJS.Timeout | undefined;
  #shared: SharedLink | undefined;
  #isConnecting = false;

  constructor(finder: LeaderFinder) {
    this.#finder = finder;
  }

  /** The subscription gets no call before this one has returned. */
  add(subscription: Subscription): void {
    if (this.#shared?.isOpen === true && !subscription.isFollower) return this.#shared.add(subscription);
    this.#waiting.add(subscription);
    if (!this.#isConnecting) void this.#connect(); // never rejects
  }

  remove(subscription: Subscription): void {
    subscription.link?.end(subscription);
    subscription.link = undefined;
    this.#waiting.delete(subscription);
    if (!this.#retrying.delete(subscription) || this.#retrying.size > 0) return;
    clearTimeout(this.#retry);
    this.#retry = undefined;
  }

  async #connect(): Promise<void> {
    const finder = this.#finder;
    this.#isConnecting = true;
    await Promise.resolve();
    while (this.#waiting.size > 0) {
      const waitedAllAlong = [...this.#waiting];
      // A timeout in a takeover would make `isReachable` false.
      const limits = finder.takeover.isAwaitedByWatches
        ? { defaultMs: DIAL_TIMEOUT_MS }
        : { timeoutMs: DIAL_TIMEOUT_MS };
      await finder.wait(new CallDeadline(finder.takeover, limits));
      const leader = finder.session;
      if (leader) await this.#link(leader);
      else this.#failWaiting(waitedAllAlong, finder.noLeader("for a watch"));
    }
    this.#isConnecting = false;
  }

  async #link(leader: Session): Promise<void> {
    for (const subscription of this.#waiting) if (subscription.isFollower) this.#linkAlone(subscription, leader);
    if (this.#waiting.size === 0) return;
    try {
      this.#share(await this.#open(leader), leader);
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      this.#failWaiting([...this.#waiting], error);
    }
  }

  #open(leader: Session): Promise<Session> {
    const opening = this.#finder.open(leader.address, { timeoutMs: DIAL_TIMEOUT_MS, waitingMax: Infinity });
    // A client that only watches has no other way to notice a frozen leader.
    opening.catch(() => this.#finder.checkLeader(leader, { keep: true }));
    return opening;
  }

  #share(session: Session, leader: Session): void {
    const finder = this.#finder;
    finder.closeWith(session);
    const link = new SharedLink(session, finder, (lost, error) => this.#fail(lost, error));
    this.#shared = link;
    void link.run(this.#owner).then((error) => this.#linkEnded(leader, error));
    for (const subscription of this.#waiting) {
      if (subscription.isFollower) continue;
      this.#waiting.delete(subscription);
      link.add(subscription);
    }
  }

  #linkAlone(subscription: Subscription, leader: Session): void {
    this.#waiting.delete(subscription);
    void new OwnLink(subscription)
      .run(this.#open(leader), this.#finder, (lost, error) => this.#fail(lost, error))
      .then((error) => this.#linkEnded(leader, error));
  }

  #linkEnded(leader: Session, error: KvError): void {
    if (error.code === "NOT_LEADER") this.#finder.notLeader(leader, error.details["leader"]);
  }

  #failWaiting(subscriptions: readonly Subscription[], error: KvError): void {
    const failed = subscriptions.filter((subscription) => this.#waiting.delete(subscription));
    this.#fail(failed, error);
  }

  /** Each is retried, unless its listener closes it. One listener may close the others, too. */
  #fail(subscriptions: readonly Subscription[], error: KvError): void {
    let failures = Infinity;
    for (const subscription of subscriptions) {
      subscription.link = undefined;
      failures = Math.min(failures, subscription.failures++);
      this.#retrying.add(subscription);
    }
    for (const subscription of subscriptions) if (this.#retrying.has(subscription)) subscription.failed(error);
    if (this.#retrying.size > 0) this.#retry ??= setTimeout(() => this.#retryAll(), backoffMs(failures));
  }

  #retryAll(): void {
    this.#retry = undefined;
    for (const subscription of this.#retrying) this.add(subscription);
    this.#retrying.clear();
  }
}
