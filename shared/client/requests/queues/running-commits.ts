// The commits that a client of an embedded store is running. Its scans read the store directly, and
// would overtake them. So a scan waits for the earlier ones that change a key in its range.
// Those of transactions and collections promise no such order (C23), and are not added.
import { GenerationalMap } from "../../../generational-map.ts";
import { partitionKeyOf } from "../../../model/hash.ts";
import { compareKeys } from "../../../model/record.ts";
import type { AtomicRequest } from "../../../protocol/atomic.ts";
import type { ScanMessage } from "../../connection/wire.ts";
import { type Deadline, waitFor, type WaitResult } from "../../waits/deadline.ts";

interface Commit {
  readonly request: AtomicRequest;
  /** Increases with each commit. */
  readonly number: number;
  waiters: Set<() => void> | undefined;
}

export class RunningCommits {
  /** Only a scan indexes them, so that commits without scans stay cheap. */
  readonly #unindexed = new GenerationalMap<AtomicRequest, AtomicRequest>();
  readonly #indexed = new GenerationalMap<AtomicRequest, Commit>();
  /** So that a sorted scan does not pay for the commits of other partitions. */
  readonly #byPartition = new GenerationalMap<string, Set<Commit>>();
  #latest = 0;

  add(request: AtomicRequest): void {
    this.#unindexed.set(request, request);
  }

  #index(request: AtomicRequest): void {
    this.#unindexed.delete(request);
    const commit = { request, number: ++this.#latest, waiters: undefined };
    this.#indexed.set(request, commit);
    for (const { key } of request.changes) {
      const partition = partitionKeyOf(key);
      if (partition) this.#byPartition.set(partition, (this.#byPartition.get(partition) ?? new Set()).add(commit));
    }
  }

  delete(request: AtomicRequest): void {
    if (this.#unindexed.delete(request)) return;
    const commit = this.#indexed.get(request);
    if (!commit) return;
    this.#indexed.delete(request);
    for (const { key } of request.changes) {
      const partition = partitionKeyOf(key) ?? "";
      const commits = this.#byPartition.get(partition);
      if (commits?.delete(commit) && commits.size === 0) this.#byPartition.delete(partition);
    }
    for (const wake of commit.waiters ?? []) wake();
  }

  /** Whether the scan has to wait. */
  touch(scan: ScanMessage): boolean {
    if (this.#unindexed.size > 0) for (const request of this.#unindexed.values()) this.#index(request);
    return this.#indexed.size > 0 && this.#lastIn(scan, this.#latest) !== undefined;
  }

  /** Does not wait for commits that begin later, so busy writers cannot starve the scan. */
  async ended(scan: ScanMessage, deadline: Deadline): Promise<WaitResult> {
    if (!this.touch(scan)) return "done";
    const latest = this.#latest;
    for (let commit = this.#lastIn(scan, latest); commit; commit = this.#lastIn(scan, latest)) {
      const waiters = (commit.waiters ??= new Set());
      const result = await waitFor(deadline, (done) => {
        waiters.add(done);
        return () => waiters.delete(done);
      });
      if (result !== "done") return result;
    }
    return "done";
  }

  /** Commits mostly end in order, so a scan that waits for the last one is woken only once. */
  #lastIn({ prefix = "", from = "", to }: ScanMessage, numberMax: number): Commit | undefined {
    const partition = partitionKeyOf(prefix);
    const commits = partition === undefined ? this.#indexed.values() : (this.#byPartition.get(partition) ?? []);
    const [start, end] = [prefix + from, to === undefined ? undefined : prefix + to];
    const isInRange = ({ key }: { readonly key: string }): boolean =>
      key.startsWith(prefix) && compareKeys(key, start) >= 0 && (end === undefined || compareKeys(key, end) < 0);
    return [...commits].findLast(({ number, request }) => number <= numberMax && request.changes.some(isInRange));
  }
}
