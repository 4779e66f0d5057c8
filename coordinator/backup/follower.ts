// Continuous backup (`./runtime follow`): streams all changes of a cluster to a sink, which is a
// folder (folder-sink.ts) or another cluster (cluster-sink.ts).
//
// About once a second, the sink makes everything up to a cursor durable. Only then is that cursor
// acknowledged to the leader, so `status` shows what is stored and not what was sent. After an
// error, the sink is opened again, and the feed resumes from its last mark.
//
// Each mark also stores the table of applications. If that fails, the keys are still saved, but the
// cursor is not acknowledged.
import { ChangeFeed, type ReachedCursor } from "../../shared/client/watches/change-feed.ts";
import type { LeaderFinder } from "../../shared/client/connection/leader-finder.ts";
import { isTransient, retryTransient } from "../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../shared/errors.ts";
import type { Application } from "../../shared/model/applications.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import type { WatchedChange } from "../../shared/protocol/client-messages.ts";
import { valueWeight } from "../../shared/model/record.ts";
import { ClusterApplications } from "./applications.ts";

/** Backpressure: with more bytes queued for the sink, the connection is not read. */
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
/** Overhead of a change beside its key and value. */
const CHANGE_BYTES = 100;
const RETRY_MS = 5_000;
/** A little less than the time between the cursors of an idle cluster. */
const MARK_MS = 900;
/**
 * `asOfMs` is early by the one-way latency of the link. A mark's time is moved later by up to
 * this much, so that a restore includes no write from after its target time.
 */
const LATENCY_MS_MAX = 250;

export interface Sink {
  /** @returns the cursor to resume from. Undefined: it needs a full sync */
  open(): Promise<string | undefined>;
  /** After `open`: the name under which it was first made. A new sink takes the suggestion. */
  followerName(suggestion: string): Promise<string>;
  /** Starts a full sync: its content is out of date, and all current entries follow. */
  begin(): Promise<void>;
  write(changes: readonly WatchedChange[]): Promise<void>;
  /** Called at every cursor, and so before every mark: no transaction is incomplete now. */
  settle(): Promise<void>;
  /**
   * What was written so far is a consistent snapshot (W6). Resolves when that is durable, and the
   * sink is intact.
   * @param ageMs How long ago the cluster had this state.
   * @param applications Undefined if they are not known. Then the sink keeps those that it has.
   * @returns false if it has stored the keys, but not the applications
   */
  mark(cursor: string, ageMs: number, applications: readonly Application[] | undefined): Promise<boolean>;
  close(): Promise<void>;
}

/** @param error If the problem has interrupted the change stream. */
type Report = (text: string, error?: Error) => void;

/** What the sink writes to, for the advice in an error. */
type Target = "folder" | "cluster";

export interface FollowProgress {
  readonly changes: number;
  /** Whether the full sync has finished. */
  readonly isWhole: boolean;
}

export class Follower {
  readonly #finder: LeaderFinder;
  readonly #applications: ClusterApplications;
  readonly #sink: Sink;
  readonly #target: Target;
  readonly #name: string;
  readonly #report: Report;
  #changes = 0;
  #isSynced = false;
  #markedAtMs = Number.NEGATIVE_INFINITY;
  /** The latest cursor, if it has no mark and nothing was written after it. */
  #unmarked: ReachedCursor | undefined;

  /** @param name For `status`, unless the sink has one. @param report Gets transient problems. */
  constructor(finder: LeaderFinder, sink: Sink, name: string, report: Report, target: Target = "folder") {
    this.#target = target;
    this.#finder = finder;
    this.#applications = new ClusterApplications(finder);
    this.#sink = sink;
    this.#name = name;
    this.#report = report;
  }

  get progress(): FollowProgress {
    return { changes: this.#changes, isWhole: this.#isSynced };
  }

  /** Runs until the signal aborts. @throws KvError if trying again does not help */
  async run(signal: AbortSignal): Promise<void> {
    await retryTransient(() => this.#follow(signal), {
      pauseMs: RETRY_MS,
      signal,
      shouldRetry: mayRecover,
      onRetry: (error) => this.#report(`${error.message}; trying again`, error),
    }).catch((error: Error) => {
      if (!mayRecover(error)) throw error;
      this.#report(error.message, error); // the signal has ended the retries
    });
  }

  async #follow(signal: AbortSignal): Promise<void> {
    this.#unmarked = undefined;
    const since = await this.#sink.open();
    const follower = await this.#sink.followerName(this.#name);
    this.#isSynced = since !== undefined;
    if (signal.aborted) return;
    await new Promise<void>((resolve, reject) => {
      let waiting = 0;
      let isPastCursor = false;
      let last = Promise.resolve();
      const end = (error?: Error): void => {
        feed.close();
        signal.removeEventListener("abort", stop);
        // What has begun must end before the sink is opened again.
        void last.catch(() => {}).then(() => (error ? reject(error) : resolve()));
      };
      const stop = (): void => {
        next(() => this.#mark());
        end();
      };
      /** Steps run one after the other. After an error, none does. */
      const next = (step: () => Promise<void>, changes: readonly WatchedChange[] = []): void => {
        const bytes = changes.reduce((sum, { key, value }) => sum + CHANGE_BYTES + key.length + valueWeight(value), 0);
        waiting += bytes;
        if (waiting > WAITING_BYTES_MAX) feed.pause();
        last = last.then(step).then(() => {
          waiting -= bytes;
          if (waiting < WAITING_BYTES_MAX / 2) feed.resume();
        });
        last.catch(end);
      };
      const about = { prefix: "", clientPrefix: "", since, follower };
      const feed: ChangeFeed = new ChangeFeed(this.#finder, about, {
        reset: (isRewound) => next(() => this.#begin(isRewound)),
        changed: (changes) => {
          isPastCursor = true;
          next(() => this.#write(changes), changes);
        },
        reached: (reached) => {
          isPastCursor = false;
          const asOfMs = Math.min(monotonicMs(), reached.asOfMs + LATENCY_MS_MAX);
          next(() => this.#reached({ ...reached, asOfMs }));
        },
        failed: (error, willRetry) => {
          // The cluster may lose those changes, and no cursor would show it (W12). So the sink goes
          // back to its last mark.
          if (isPastCursor && this.#isSynced && isTransient(error)) end(error);
          else if (willRetry) this.#report(error.message, error);
          else end(error.code === "BAD_REQUEST" && since !== undefined ? ofAnotherCluster(this.#target) : error);
        },
      });
      signal.addEventListener("abort", stop, { once: true });
      feed.start();
    });
  }

  async #begin(isRewound: boolean): Promise<void> {
    if (isRewound) this.#report("the cluster went back to older data; copying all keys again");
    this.#isSynced = false;
    this.#unmarked = undefined;
    await this.#sink.begin();
  }

  async #write(changes: readonly WatchedChange[]): Promise<void> {
    this.#unmarked = undefined;
    await this.#sink.write(changes);
    this.#changes += changes.length;
  }

  async #reached(reached: ReachedCursor): Promise<void> {
    await this.#sink.settle();
    this.#unmarked = reached;
    if (!this.#isSynced || monotonicMs() - this.#markedAtMs >= MARK_MS) await this.#mark();
  }

  async #mark(): Promise<void> {
    const reached = this.#unmarked;
    if (!reached) return;
    this.#unmarked = undefined;
    this.#markedAtMs = monotonicMs();
    let isKnown = true as boolean;
    const applications = await this.#applications.read().catch((error: unknown) => {
      if (!(error instanceof KvError)) throw error;
      this.#report(`cannot read the applications: ${error.message}`);
      isKnown = false;
      return undefined;
    });
    const isComplete = await this.#sink.mark(reached.cursor, Math.floor(monotonicMs() - reached.asOfMs), applications);
    this.#isSynced = true;
    if (isKnown && isComplete) reached.acknowledge();
  }
}

/** Errors of the file system count as transient, such as a full disk. */
function mayRecover(error: unknown): boolean {
  return !(error instanceof KvError) || isTransient(error);
}

function ofAnotherCluster(target: Target): KvError {
  const cause = "the target is a copy of another cluster or store, such as one that a restore has replaced";
  return new KvError("BAD_REQUEST", `${cause}: use ${target === "folder" ? "another folder" : "an empty cluster"}`);
}
