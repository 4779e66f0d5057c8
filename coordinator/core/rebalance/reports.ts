// What operators learn about topology operations: the progress of the open ones, who waits for
// them, and the results of the latest. None of it is in the cluster state.
//
// It lasts while this process leads, also into a new epoch that the leader begins by itself. So
// `removenode --force` gets its result, although a rollback ends the epoch (M9).

import { KvError } from "../../../shared/errors.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import type { Timers } from "../../../shared/timers.ts";
import { commandOf, type NamedOperation, OperationProgress } from "./progress.ts";

/** Finished operations that `ops` still shows. */
const FINISHED_MAX = 16;

/** Called whenever an operation makes progress, and once with `done` when it ends. */
export type ProgressListener = (
  status: OperationStatus,
  end: { readonly done: boolean; readonly error?: KvError },
) => void;

interface Open {
  readonly operation: NamedOperation;
  readonly progress: OperationProgress;
  readonly listeners: Set<ProgressListener>;
}

interface Finished {
  readonly status: OperationStatus;
  readonly at: number;
  readonly hasLeftSlots: boolean;
}

export class OperationReports {
  /** When this process began to lead. */
  readonly since: number;
  readonly #timers: Timers;
  /** By id. */
  readonly #open = new Map<string, Open>();
  #finished: readonly Finished[] = [];

  constructor(timers: Timers) {
    this.since = timers.now;
    this.#timers = timers;
  }

  /** The latest first. */
  get finished(): readonly Finished[] {
    return this.#finished;
  }

  addFinished(status: OperationStatus, hasLeftSlots: boolean): void {
    this.#finished = [{ status, at: this.#timers.now, hasLeftSlots }, ...this.#finished].slice(0, FINISHED_MAX);
  }

  progressOf(operation: NamedOperation): OperationProgress {
    return this.#entryOf(operation).progress;
  }

  statusOf(operation: NamedOperation): OperationStatus {
    return this.progressOf(operation).status(operation, this.#timers.now);
  }

  watch(operation: NamedOperation, listener: ProgressListener): void {
    this.#entryOf(operation).listeners.add(listener);
  }

  unwatch(listener: ProgressListener): void {
    for (const { listeners } of this.#open.values()) listeners.delete(listener);
  }

  notify(status: OperationStatus): void {
    for (const listener of this.#open.get(status.operation)?.listeners ?? []) listener(status, { done: false });
  }

  close(status: OperationStatus, error: KvError | undefined): void {
    const listeners = this.#open.get(status.operation)?.listeners ?? [];
    this.#open.delete(status.operation);
    for (const listener of listeners) listener(status, { done: true, ...(error && { error }) });
  }

  /** This process will not see the end of the other operations, so their listeners get `LOST`. */
  keepOnly(operations: readonly NamedOperation[]): void {
    for (const { operation } of this.#open.values()) {
      if (operations.some(({ id }) => id === operation.id)) continue;
      const text = `another coordinator is now the leader and continues ${commandOf(operation.change)}`;
      this.close(this.statusOf(operation), new KvError("LOST", text));
    }
  }

  #entryOf(operation: NamedOperation): Open {
    let entry = this.#open.get(operation.id);
    if (!entry) {
      entry = { operation, progress: new OperationProgress(this.#timers.now), listeners: new Set() };
      this.#open.set(operation.id, entry);
    }
    return entry;
  }
}
