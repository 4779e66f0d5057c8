// Serves the change stream: publishes changes of keys to watchers (W1 to W8). Changes of one key
// arrive in order, and its latest state is never missed. Intermediate states may be skipped, and
// the latest may be repeated.
//
// A watcher first gets what it missed in a catch-up (catch-up.ts), interleaved with live changes.
// After that it also gets cursors, from which it can resume after a disconnect. Nothing is buffered
// for a slow client: its changes are dropped until it has capacity again, and another catch-up
// starts from its last cursor. So it costs no memory here, and does not delay other watchers.
import { FORMAT_PURGED } from "../../../shared/model/cluster-state.ts";
import { type Coroutine, Future, gather, run, sleep, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import { BATCH_LINE_BYTES, LEASE_MS, WATCHERS_MAX } from "../../../shared/limits.ts";
import type { FollowerStatus, WatchAnswer, WatchedChange } from "../../../shared/protocol/client-messages.ts";
import { cursorCluster, formatCursor, parseCursor, withTimeline } from "../../../shared/protocol/cursor.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import { compare, format, originOf, valueWeight, type Version, ZERO } from "../../../shared/model/record.ts";
import type { Replies } from "../requests/data.ts";
import type { Leader } from "../leader.ts";
import { lifetimeOf } from "../sequencer/apply-update.ts";
import type { StoredWrite } from "../sequencer/epoch.ts";
import type { ClientNumber } from "../sequencer/operation.ts";
import { Followers } from "./followers.ts";
import { type KeyState, catchUp, type CatchUpProgress } from "./catch-up.ts";
import { RecentVersions } from "./recent-versions.ts";
import { isOnLostTimeline, timelineOf } from "./timelines.ts";

/**
 * After a round, changes are batched for 1 ms longer per ten changes sent. So a single change
 * arrives at once, and many changes and watchers cost few messages.
 */
const COLLECT_MS_MIN = 5;
const COLLECT_MS_MAX = 100;
const CHANGES_PER_MS = 10;
/** A watcher gets a message this often even without changes, which keeps its cursor fresh. */
const CURSOR_MS = 1_000;
/** A leader that no majority has confirmed for this long may have been replaced. */
const UNCONFIRMED_MS_MAX = 2_000;
/** Concurrent catch-ups. One serves all waiting watchers of a prefix. */
const CATCH_UPS_MAX = 4;
/** A shared catch-up waits this long for a slow client, which then gets its own. */
const SLOW_MS = 2_000;
const POLL_MS = 10;

export interface WatchClients extends Pick<Replies, "answer" | "refuse"> {
  /** Whether the client keeps up with reading its answers. */
  readonly canReceive: (client: ClientNumber) => boolean;
  /** A lower bound of its monotonic clock. Undefined if it does not date its requests. */
  readonly clockOf: (client: ClientNumber) => number | undefined;
}

interface ChangesLine {
  readonly changes: WatchedChange[];
  readonly done: false;
}

interface Watcher {
  readonly client: ClientNumber;
  readonly id: number;
  readonly prefix: string;
  /**
   * `ahead`: its cursor has a higher epoch, see `#judgeAhead`. Then `waiting` for a catch-up,
   * `catchingUp`, or `live`: it is up to date.
   */
  state: "ahead" | "waiting" | "catchingUp" | "live";
  /** Where its next catch-up begins. Undefined: it needs all keys. */
  since: Version | undefined;
  /** Changes were dropped because of backpressure. */
  missed: boolean;
  /** It held up other watchers, and gets a catch-up of its own. */
  isSlow: boolean;
  sentAt: number;
  readonly isFollower: boolean;
  /** Its cursor was on a lost timeline, so the versions that it knows mean nothing (W7). */
  isRewound: boolean;
}

export class Watches {
  readonly leader: Leader;
  readonly #clients: WatchClients;
  readonly #watchers = new Set<Watcher>();
  /** Unsent changes, by watched prefix. */
  readonly #pending = new Map<string, Map<string, KeyState>>();
  /** How long those prefixes are. A key needs one lookup for each length. */
  #lengths: readonly number[] = [];
  readonly #sentVersions = new RecentVersions();
  readonly #catchUps = new Set<CatchUpProgress>();
  #isWorking = false;
  readonly #followers = new Followers();
  /** Resolves when there is work for the next round. */
  #wake = new Future<void>();
  /** How many changes the last round sent, counted for each watcher. */
  #sentCount = 0;

  constructor(leader: Leader, clients: WatchClients) {
    this.leader = leader;
    this.#clients = clients;
  }

  get size(): number {
    return this.#watchers.size;
  }

  counts(): ReadonlyMap<ClientNumber, number> {
    const counts = new Map<ClientNumber, number>();
    for (const { client } of this.#watchers) counts.set(client, (counts.get(client) ?? 0) + 1);
    return counts;
  }

  /** The followers, such as backups, and their replication lag. */
  followers(): FollowerStatus[] {
    const { epoch } = this.leader;
    // A write at level `one` is confirmed before a quorum has it, and so before it is published.
    const isSettled = compare(epoch.settledUpTo(), epoch.latest) === 0;
    const isServed = ({ client, state, prefix }: Watcher): boolean =>
      state === "live" && this.#clients.canReceive(client) && this.#pending.get(prefix)?.size === 0;
    const served = new Set(isSettled ? [...this.#watchers].filter(isServed).map(({ client }) => client) : []);
    return this.#followers.status((client) => served.has(client), epoch.timers.now);
  }

  pinged(client: ClientNumber, { stored }: RequestOf<"ping">): void {
    this.#followers.pinged(client, stored, this.leader.epoch.timers.now);
  }

  /** @throws KvError BAD_REQUEST, OVERLOADED, NO_LEADER */
  add(client: ClientNumber, request: RequestOf<"watch">): void {
    const { leader } = this;
    const { id, prefix = "", follower, acknowledges = false } = request;
    const start = this.#startOf(request);
    const outdated = leader.standbys.outdated(FORMAT_PURGED);
    if (outdated !== undefined)
      throw new KvError("NO_LEADER", `the standby at ${outdated} runs an older version; upgrade it, and then watch`);
    if (this.#watchers.size >= WATCHERS_MAX)
      throw new KvError("OVERLOADED", `${WATCHERS_MAX} watchers are connected, which is the limit`);
    const { now } = leader.epoch.timers;
    const isFollower = follower !== undefined;
    if (isFollower) this.#followers.connected(client, { name: follower, acknowledges }, now);
    this.#watchers.add({ client, id, prefix, ...start, isFollower, missed: false, isSlow: false, sentAt: now });
    if (!this.#pending.has(prefix)) this.#pending.set(prefix, new Map());
    this.#prefixesChanged();
    this.#wake.resolve();
    if (!this.#isWorking) run(this.#work());
  }

  /** @throws KvError BAD_REQUEST */
  #startOf({ since, timeline }: RequestOf<"watch">): Pick<Watcher, "state" | "since" | "isRewound"> {
    const { epoch, state } = this.leader;
    if (since === undefined) return { state: "waiting", since, isRewound: false };
    if (since === "now") return { state: "waiting", since: epoch.settledUpTo(), isRewound: false };
    const cursor = parseCursor(withTimeline(since, timeline));
    if (!cursor) throw new KvError("BAD_REQUEST", "since: must be the cursor of an earlier change");
    if (cursor.cluster !== cursorCluster(state.cluster)) {
      const text = "since: this cursor is from another cluster; leave it out to start from the present keys";
      throw new KvError("BAD_REQUEST", text);
    }
    if (cursor.version[0] > epoch.number) return { state: "ahead", since: undefined, isRewound: true };
    if (isOnLostTimeline(state, cursor) && !epoch.disabledRules.has("W7"))
      return { state: "waiting", since: undefined, isRewound: true };
    return { state: "waiting", since: cursor.version, isRewound: false };
  }

  /**
   * A cursor of a higher epoch comes from a newer leader (W2), or from a lost timeline (W7). If a
   * majority confirms this leader after the cursor has arrived, there was no newer one.
   */
  #judgeAhead(watcher: Watcher): void {
    const waitedMs = this.leader.epoch.timers.now - watcher.sentAt;
    if (this.leader.heartbeats.unconfirmedMs < waitedMs) watcher.state = "waiting";
    else if (waitedMs > LEASE_MS) {
      this.#remove(watcher);
      const error = new KvError("NOT_LEADER", "this cursor is from a newer leader; find that leader and watch there");
      this.#clients.refuse(watcher.client, watcher.id, error);
    }
  }

  disconnected(client: ClientNumber): void {
    this.#followers.disconnected(client);
    for (const watcher of this.#watchers) if (watcher.client === client) this.#remove(watcher);
  }

  /** Ends the watches of one client. */
  end(client: ClientNumber, error: KvError): void {
    for (const watcher of this.#watchers)
      if (watcher.client === client) this.#clients.refuse(client, watcher.id, error);
    this.disconnected(client);
  }

  #remove(watcher: Watcher): void {
    this.#watchers.delete(watcher);
    if ([...this.#watchers].some(({ prefix }) => prefix === watcher.prefix)) return;
    this.#pending.delete(watcher.prefix);
    this.#prefixesChanged();
  }

  #prefixesChanged(): void {
    this.#lengths = [...new Set([...this.#pending.keys()].map(({ length }) => length))];
  }

  *#work(): Coroutine<void> {
    const { leader } = this;
    const { timers } = leader.epoch;
    const { epoch } = leader.sequencer;
    this.#isWorking = true;
    epoch.onStored = (write) => this.#stored(write);
    while (this.#watchers.size > 0) {
      yield* wait(gather(timers, [this.#wake], COLLECT_MS_MAX, () => false));
      yield* wait(sleep(timers, 0)); // what arrives together is sent together
      if (!leader.active) this.#end(new KvError("NOT_LEADER", "another coordinator leads now: watch there"));
      else if (leader.heartbeats.unconfirmedMs > UNCONFIRMED_MS_MAX)
        this.#end(new KvError("NO_LEADER", "this leader cannot reach a majority of the voters"));
      else this.#round();
      yield* wait(sleep(timers, Math.min(COLLECT_MS_MAX, COLLECT_MS_MIN + this.#sentCount / CHANGES_PER_MS)));
    }
    this.#isWorking = false;
    epoch.onStored = undefined;
  }

  #end(error: KvError): void {
    const ended = [...this.#watchers];
    this.#watchers.clear();
    this.#pending.clear();
    this.#prefixesChanged();
    for (const { client, id } of ended) this.#clients.refuse(client, id, error);
  }

  // Live changes.

  /** A quorum has this version of a key (W1). */
  #stored(write: StoredWrite): void {
    const { key, value, expiresAt } = write;
    if (isJournal(key)) return;
    for (const length of this.#lengths) {
      const pending = length <= key.length ? this.#pending.get(key.slice(0, length)) : undefined;
      if (!pending) continue;
      pending.set(key, { key, value, expiresAt, origin: originOf(write) });
      this.#wake.resolve();
    }
  }

  #round(): void {
    const { leader } = this;
    const { timers } = leader.epoch;
    const { now } = timers;
    this.#wake = new Future();
    this.#sentCount = 0;
    // Everything up to this version is in `pending`, or was already sent.
    const settled = leader.epoch.settledUpTo();
    for (const watcher of this.#watchers) {
      if (watcher.state === "ahead") this.#judgeAhead(watcher);
      if (watcher.state === "live" && !this.#canResume(watcher)) watcher.state = "waiting"; // copies were given up
    }
    const lines = new Map<string, readonly ChangesLine[]>();
    for (const [prefix, pending] of this.#pending) {
      if (pending.size > 0) lines.set(prefix, this.#lines([...pending.values()]));
      pending.clear();
    }
    const cursor = formatCursor(settled, cursorCluster(leader.state.cluster));
    for (const watcher of this.#watchers) {
      if (watcher.state === "ahead") continue;
      const { client, id } = watcher;
      const changes = lines.get(watcher.prefix) ?? [];
      if (watcher.state !== "waiting") this.#publish(watcher, changes);
      if (changes.length === 0 && now - watcher.sentAt < CURSOR_MS) continue;
      const isLive = watcher.state === "live";
      watcher.sentAt = now;
      if (isLive) watcher.since = settled;
      if (!this.#clients.canReceive(client)) continue;
      // Without a cursor, this is a keep-alive.
      this.#clients.answer(client, id, { ...(isLive && this.#cursorFields(client, cursor)), done: false });
    }
    this.#sentVersions.rotate(now, Math.min(...[...this.#catchUps].map(({ readAt }) => readAt)));
    this.#startCatchUps();
  }

  #cursorFields(client: ClientNumber, cursor: string): Partial<WatchAnswer> {
    const { state, epoch, heartbeats } = this.leader;
    const timeline = timelineOf(state, epoch.number);
    const clock = this.#clients.clockOf(client);
    // Once the lease has run out, another leader may be confirming writes (C10).
    const staleMs = Math.max(0, heartbeats.unconfirmedMs - LEASE_MS);
    const token = this.#followers.cursorSent(client, epoch.timers.now);
    return {
      cursor,
      ...(timeline !== undefined && { timeline }),
      ...(clock !== undefined && { asOf: Math.floor(clock - staleMs) }),
      ...(token !== undefined && { token }),
    };
  }

  /** Drops the changes if the client has no capacity. Another catch-up makes up for them. */
  #publish(watcher: Watcher, lines: readonly ChangesLine[]): void {
    if (lines.length === 0) return;
    const { client, id } = watcher;
    if (this.#clients.canReceive(client) && !watcher.missed) {
      this.#followers.changesSent(client, this.leader.epoch.timers.now);
      for (const line of lines) {
        this.#clients.answer(client, id, line);
        this.#sentCount += line.changes.length;
      }
    } else if (watcher.state === "live") watcher.state = "waiting";
    else watcher.missed = true;
  }

  /** Skips states that are older than one already sent. */
  #lines(states: readonly KeyState[]): ChangesLine[] {
    const { time: clock, disabledRules } = this.leader.epoch;
    const time = clock();
    const lines: ChangesLine[] = [];
    let bytes = Infinity;
    for (const { key, value, origin, expiresAt } of states) {
      if (!this.#sentVersions.admit(key, origin) && !disabledRules.has("W3")) continue;
      const weight = key.length + valueWeight(value);
      if (bytes + weight > BATCH_LINE_BYTES) {
        lines.push({ changes: [], done: false });
        bytes = 0;
      }
      bytes += weight;
      const lifetime = value === null ? undefined : lifetimeOf({ expiresAt }, time);
      lines.at(-1)?.changes.push({ key, value, version: format(origin), ...lifetime });
    }
    return lines;
  }

  // Catch-ups.

  #startCatchUps(): void {
    for (const first of this.#watchers) {
      if (this.#catchUps.size >= CATCH_UPS_MAX) return;
      const { client, prefix, isSlow } = first;
      if (first.state !== "waiting" || !this.#clients.canReceive(client)) continue;
      const isFresh = !this.#canResume(first);
      const joins = (other: Watcher): boolean =>
        other === first ||
        (!isSlow &&
          !other.isSlow &&
          other.state === "waiting" &&
          other.prefix === prefix &&
          this.#canResume(other) === !isFresh &&
          this.#clients.canReceive(other.client));
      run(this.#catchUp([...this.#watchers].filter(joins), isFresh));
    }
  }

  /** Whether no tombstone newer than its cursor can have been purged (W4). */
  #canResume({ since }: Watcher): boolean {
    return since !== undefined && compare(since, this.leader.state.purged ?? ZERO) >= 0;
  }

  *#catchUp(watchers: readonly Watcher[], isFresh: boolean): Coroutine<void> {
    const { leader } = this;
    const { timers } = leader.epoch;
    const { answer } = this.#clients;
    const [{ prefix }] = watchers as [Watcher];
    const since = isFresh ? undefined : watchers.map((watcher) => watcher.since as Version).reduce(lowest);
    const begunAt = leader.epoch.settledUpTo();
    for (const watcher of watchers) {
      watcher.state = "catchingUp";
      watcher.missed = false;
      const reset = { reset: true, ...(watcher.isRewound && { rewound: true }), done: false };
      if (isFresh) answer(watcher.client, watcher.id, reset);
      watcher.isRewound = false;
    }
    const subscribed = (): Watcher[] =>
      watchers.filter((watcher) => this.#watchers.has(watcher) && watcher.state === "catchingUp");
    const progress = { readAt: Infinity };
    this.#catchUps.add(progress);
    yield* catchUp(leader, timers, {
      prefix,
      since,
      inBackground: isFresh && watchers.every(({ isFollower }) => isFollower),
      progress,
      wanted: () => subscribed().length > 0,
      send: (states) => this.#sendCatchUpBatch(subscribed, states, progress),
    });
    this.#catchUps.delete(progress);
    if (!leader.active) return;
    for (const watcher of subscribed()) {
      if (!isFresh && !this.#canResume(watcher)) {
        watcher.state = "waiting"; // tombstones were purged meanwhile: it needs all keys
        continue;
      }
      watcher.state = watcher.missed ? "waiting" : "live";
      watcher.sentAt = -Infinity; // it gets a cursor at once
      watcher.since = begunAt;
      this.#followers.changesSent(watcher.client, timers.now);
    }
    this.#wake.resolve();
  }

  /** Sends one batch of a catch-up, after waiting for its watchers to have capacity. */
  *#sendCatchUpBatch(
    subscribed: () => Watcher[],
    states: readonly KeyState[],
    progress: CatchUpProgress,
  ): Coroutine<void> {
    const { timers } = this.leader.epoch;
    const startedAt = timers.now;
    const full = (): Watcher[] => subscribed().filter(({ client }) => !this.#clients.canReceive(client));
    while (full().length > 0) {
      const isLate = timers.now - startedAt > SLOW_MS;
      if (isLate && subscribed().length > 1)
        for (const watcher of full()) Object.assign(watcher, { state: "waiting", isSlow: true });
      // The only watcher gets no live changes meanwhile. Another catch-up covers those.
      else if (isLate) progress.readAt = Infinity;
      yield* wait(sleep(timers, POLL_MS));
    }
    const lines = this.#lines(states); // not before: the others have received newer states meanwhile
    for (const { client, id } of subscribed()) for (const line of lines) this.#clients.answer(client, id, line);
  }
}

function lowest(a: Version, b: Version): Version {
  return compare(a, b) <= 0 ? a : b;
}
