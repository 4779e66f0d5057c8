// A backup that ends (`./runtime backup`): a follower that stops at the first mark that covers every
// write that was confirmed before its start.
//
// It outlasts a failover. But cron needs an exit status, so it fails where a follower would keep
// trying: at the first error of the folder, and after a minute without the cluster.
import type { LeaderFinder } from "../../shared/client/connection/leader-finder.ts";
import { isFinal } from "../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../shared/errors.ts";
import type { Application } from "../../shared/model/applications.ts";
import { parsePair, type Version, ZERO } from "../../shared/model/record.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import { ONE_OFF_FOLLOWER, type WatchedChange } from "../../shared/protocol/client-messages.ts";
import { parseCursor } from "../../shared/protocol/cursor.ts";
import { Follower, type Sink } from "./follower.ts";

const PATIENCE_MS = 60_000;
/** Each failover during a full backup starts it again. */
const FULL_BACKUPS_MAX = 10;

export interface BackupProgress {
  /** Otherwise it has continued the folder's last backup. */
  readonly isFull: boolean;
  /** A key that changes during the backup counts again. */
  readonly entries: number;
}

/** Stands between a follower and its real sink, and decides when the follower ends. */
export class OneOffBackup implements Sink {
  readonly #sink: Sink;
  readonly #ended = new AbortController();
  readonly #startedAtMs = monotonicMs();
  /** The leader's latest version at the start. A write at level `one` is confirmed unsettled. */
  #latest: Version = ZERO;
  #fullBackups = 0;
  #entries = 0;
  #isComplete = false;
  #failingSinceMs: number | undefined;
  #firstMarkAtMs: number | undefined;

  constructor(sink: Sink) {
    this.#sink = sink;
  }

  get progress(): BackupProgress {
    return { isFull: this.#fullBackups > 0, entries: this.#entries };
  }

  /**
   * Leaves the sink open.
   * @param finder A new one, whose session knows the leader's latest version.
   * @throws KvError, an error of the sink, or the reason of `cancel`
   */
  async run(finder: LeaderFinder, report: (text: string) => void): Promise<void> {
    const { signal } = this.#ended;
    await finder.wait({ deadlineAtMs: monotonicMs() + PATIENCE_MS, signal });
    signal.throwIfAborted();
    const { session } = finder;
    if (!session) throw finder.noLeader("for a backup");
    this.#latest = parsePair(session.latest.version) ?? ZERO;
    const follower = new Follower(finder, this, ONE_OFF_FOLLOWER, (text, error) => {
      this.#failingSinceMs ??= monotonicMs();
      if (error && (isFinal(error) || isOverdue(this.#failingSinceMs))) this.cancel(error);
      if (!signal.aborted) report(text);
    });
    await follower.run(signal);
    if (!this.#isComplete) throw signal.reason;
  }

  cancel(reason: Error): void {
    this.#ended.abort(reason);
  }

  open(): Promise<string | undefined> {
    return this.#orCancel(this.#sink.open());
  }

  followerName(): Promise<string> {
    return Promise.resolve(ONE_OFF_FOLLOWER);
  }

  begin(): Promise<void> {
    this.#entries = 0;
    this.#firstMarkAtMs = undefined;
    if (++this.#fullBackups > FULL_BACKUPS_MAX)
      this.cancel(new KvError("NO_LEADER", `the backup had to start over ${FULL_BACKUPS_MAX} times; see \`status\``));
    return this.#orCancel(this.#sink.begin());
  }

  write(changes: readonly WatchedChange[]): Promise<void> {
    this.#entries += changes.length;
    this.#failingSinceMs = undefined;
    return this.#orCancel(this.#sink.write(changes));
  }

  settle(): Promise<void> {
    return this.#orCancel(this.#sink.settle());
  }

  async mark(cursor: string, ageMs: number, applications: readonly Application[] | undefined): Promise<boolean> {
    const [epoch, number] = parseCursor(cursor)?.version ?? ZERO;
    const isSettled = epoch !== this.#latest[0] || number >= this.#latest[1];
    const isCurrent = monotonicMs() - ageMs >= this.#startedAtMs; // a deposed leader's cursor is not
    const isStored = await this.#orCancel(this.#sink.mark(cursor, ageMs, applications));
    this.#isComplete ||= isSettled && isCurrent && isStored && applications !== undefined;
    this.#firstMarkAtMs ??= monotonicMs();
    if (this.#isComplete) this.#ended.abort();
    else if (isOverdue(this.#firstMarkAtMs))
      this.cancel(new KvError("NO_QUORUM", "the backup may lack the latest writes or applications; see `status`"));
    return isStored;
  }

  close(): Promise<void> {
    return this.#sink.close();
  }

  #orCancel<Result>(step: Promise<Result>): Promise<Result> {
    step.catch((error: Error) => this.cancel(error));
    return step;
  }
}

function isOverdue(sinceMs: number): boolean {
  return monotonicMs() - sinceMs >= PATIENCE_MS;
}
