// A copy of what a live query has read, which the feeds keep current (W16).
//
// The copy stands still during a run, so it is a snapshot at the cut where that run began. A key
// that it lacks is fetched, and belongs to that snapshot unless the feeds then show a change of it.
// In that case the run is void. But the copy now has the key, so the same key cannot defeat another
// run.
import { allSettled } from "../../all-settled.ts";
import type { KvError } from "../../errors.ts";
import { LIVE_QUERY_BYTES_MAX } from "../../limits.ts";
import { monotonicMs } from "../../process/clock.ts";
import { quotedKey } from "../../text.ts";
import type { Client } from "../collections/store/client.ts";
import { CallDeadline } from "../connection/takeover-signs.ts";
import { CutFeed, type FeedHost, folderOf, type Reader, subjectOf } from "./cut-feed.ts";
import { QUORUM, type ReadLog, RunReads, stateOfEntry } from "./run-reads.ts";
import { bytesOf, type KeySet, type KeyState, Snapshot } from "./snapshot.ts";

/** Every cursor has passed it. */
const FIRST_VERSION = "0.0";

/** A run that may have seen no state that existed. */
export interface VoidRun {
  readonly status: "void";
  readonly cause: string;
}

export type Outcome<Result> = PromiseSettledResult<Result> | VoidRun;
type Work<Result> = (reads: RunReads) => Promise<Result>;

const FELL_BEHIND: VoidRun = { status: "void", cause: "changes come faster than this process takes them" };
const EXPIRING: VoidRun = { status: "void", cause: "the values that it reads keep expiring" };

/** All that ends when a change may have been missed. */
class Copy {
  readonly snapshot = new Snapshot();
  /** By folder. */
  readonly feeds = new Map<string, CutFeed>();
  /** The changes since the cut. During a run, those of every key in the folders. */
  readonly later = new Map<string, KeyState>();
  laterBytes = 0;
  run: RunReads | undefined;
  /** The run has joined a feed, and knows nothing of that one's changes since the cut. */
  hasJoined = false;
  /** Of the feed that has ended it. */
  error: KvError | undefined;
}

export class ReadCopy implements Reader {
  readonly #client: Client;
  readonly #internals: FeedHost;
  readonly #signal: AbortSignal;
  readonly #wake: () => void;
  #copy = new Copy();

  /** @param wake Called when the last result may be out of date. */
  constructor(client: Client, internals: FeedHost, signal: AbortSignal, wake: () => void) {
    this.#client = client;
    this.#internals = internals;
    this.#signal = signal;
    this.#wake = wake;
  }

  /** Whether the next run has to fetch all that it reads. */
  get isEmpty(): boolean {
    return this.#copy.feeds.size === 0;
  }

  changed(state: KeyState): void {
    const copy = this.#copy;
    const replaced = copy.later.get(state.key);
    if (!copy.run && !replaced && !copy.snapshot.isChangedBy(state)) return;
    copy.later.set(state.key, state);
    copy.snapshot.noteReplacement(replaced, state);
    copy.laterBytes += bytesOf(state.key, state.value) - (replaced ? bytesOf(state.key, replaced.value) : 0);
    if (copy.laterBytes > LIVE_QUERY_BYTES_MAX) this.lost();
    else if (!copy.run) this.#wake();
  }

  /** Forgets everything. */
  lost(error?: KvError): void {
    const copy = this.#copy;
    this.#copy = new Copy();
    copy.error = error;
    copy.run?.detach();
    for (const feed of copy.feeds.values()) feed.leave(this);
    this.#wake();
  }

  /** @throws KvError of a read or a feed */
  async run<Result>(work: Work<Result>): Promise<Outcome<Result>> {
    const copy = this.#copy;
    try {
      applyChanges(copy);
      const expired = copy.snapshot.takeExpired(monotonicMs());
      if (expired.length > 0) await this.#delete(copy, expired);
      const outcome = await this.#runOn(copy, work);
      if (copy.error) throw copy.error;
      return outcome;
    } catch (error) {
      this.lost();
      throw error;
    }
  }

  /**
   * A read deletes an expired key (E3), whereas the sweep would leave some of them for later (W17).
   */
  async #delete(copy: Copy, expired: readonly string[]): Promise<void> {
    const sentAtMs = monotonicMs();
    for (const read of await this.#client.getMany(expired, QUORUM)) {
      if (read.status === "rejected") throw read.reason;
      if (read.value) copy.snapshot.postpone(stateOfEntry(read.value.key, read.value, sentAtMs));
    }
    await this.#awaitIssuedWrites(copy);
  }

  async #runOn<Result>(copy: Copy, work: Work<Result>): Promise<Outcome<Result>> {
    if (copy !== this.#copy) return FELL_BEHIND;
    applyChanges(copy);
    if (copy.snapshot.leftBehind(monotonicMs()).length > 0) return EXPIRING;
    copy.run = new RunReads(this.#client, copy.snapshot, (key) => this.#follow(copy, key));
    copy.hasJoined = false;
    for (const feed of copy.feeds.values()) feed.running.add(this);
    const begunAtMs = monotonicMs();
    const [ended] = await allSettled([work(copy.run)]);
    const log = copy.run.detach();
    if (log.failure) throw log.failure.error;
    if (!log.fetched.isEmpty) await this.#awaitIssuedWrites(copy);
    if (copy !== this.#copy) return FELL_BEHIND;
    const doubt = doubtOf(copy, log, begunAtMs);
    this.#endRun(copy, doubt && copy.snapshot.bytes <= LIVE_QUERY_BYTES_MAX ? undefined : log.used);
    return doubt ?? ended;
  }

  /** @param retained Default: all that the copy has. */
  #endRun(copy: Copy, retained: KeySet | undefined): void {
    const { snapshot, feeds, later } = copy;
    copy.run = undefined;
    if (retained) snapshot.retain(retained);
    const subjects = new Map([...feeds.keys()].map((folder) => [folder, new Set<string>()]));
    for (const key of [...snapshot.values.keys(), ...snapshot.listings.keys()])
      subjects.get(folderOf(this.#internals, key))?.add(subjectOf(this.#internals, key));
    for (const [folder, own] of subjects) {
      const feed = feeds.get(folder) as CutFeed;
      if (own.size > 0) feed.follow(this, own);
      else if (feeds.delete(folder)) feed.leave(this);
    }
    const changes = [...later.values()];
    clearChanges(copy);
    for (const state of changes) this.changed(state);
  }

  async #follow(copy: Copy, key: string): Promise<void> {
    const folder = folderOf(this.#internals, key);
    const feed = copy.feeds.get(folder) ?? CutFeed.join(this.#internals, folder, this);
    copy.hasJoined ||= !copy.feeds.has(folder);
    copy.feeds.set(folder, feed);
    feed.running.add(this);
    if (!feed.isLive) await feed.reach(FIRST_VERSION, this.#deadline());
  }

  /**
   * A read can see a write before the leader has published it, and the read of a deleted key has no
   * version. So this waits for the feeds to deliver every write that the leader has issued by now.
   * A deposed leader knows too few, but the nodes refuse the stamps that it has given out (N6).
   */
  async #awaitIssuedWrites(copy: Copy): Promise<void> {
    const { finder, timeoutMs } = this.#internals;
    const [feed] = [...copy.feeds.values()].filter(({ isLive }) => isLive);
    if (!feed || copy !== this.#copy) return;
    const latest = (await finder.session?.call({ op: "ping" }, undefined, { timeoutMs }))?.latest;
    if (latest === undefined) throw finder.noLeader("for watchQuery");
    await feed.reach(latest, this.#deadline());
  }

  #deadline(): CallDeadline {
    const { finder, explicitTimeoutMs: timeoutMs } = this.#internals;
    return new CallDeadline(finder.takeover, { timeoutMs, signal: this.#signal });
  }
}

/**
 * Says why a run is void, if it is. A run normally shows the cut at which it began, so a change
 * only matters in a key that it has fetched. A run that has joined a feed lacks that feed's changes
 * since then. It must show the present cut instead, so no key that it has used may have changed.
 */
function doubtOf({ later, hasJoined }: Copy, log: ReadLog, begunAtMs: number): VoidRun | undefined {
  const changed = [...later.keys()].find((key) => log.fetched.has(key) || (hasJoined && log.used.has(key)));
  if (changed !== undefined)
    return { status: "void", cause: `each run meets a new key that changes meanwhile, such as ${quotedKey(changed)}` };
  // W17: the absent key may have expired together with a value that the sweep has not reached yet.
  const cutAtMs = hasJoined ? monotonicMs() : begunAtMs;
  return log.hasSeenAbsence && log.dueAtMs <= cutAtMs ? EXPIRING : undefined;
}

function applyChanges(copy: Copy): void {
  for (const state of copy.later.values()) copy.snapshot.apply(state);
  clearChanges(copy);
}

function clearChanges(copy: Copy): void {
  copy.later.clear();
  copy.laterBytes = 0;
}
