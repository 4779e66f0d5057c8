// The target of a backup or a follower on virtual time.
import type { Sink } from "../../../coordinator/backup/follower.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import type { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import type { Application } from "../../../shared/model/applications.ts";
import type { WatchedChange } from "../../../shared/protocol/client-messages.ts";

export function finderOf(kv: KvClient): LeaderFinder {
  return CLIENT_INTERNALS.get(kv)!.finder;
}

/** Like a folder, it drops what follows its last mark when it is opened. */
export class MemorySink implements Sink {
  marked: Record<string, unknown> = {};
  applications: readonly Application[] | undefined;
  #written: Record<string, unknown> = {};
  #cursor: string | undefined;

  async open(): Promise<string | undefined> {
    this.#written = { ...this.marked };
    return this.#cursor;
  }

  async followerName(suggestion: string): Promise<string> {
    return suggestion;
  }

  async begin(): Promise<void> {
    this.#written = {};
  }

  async write(changes: readonly WatchedChange[]): Promise<void> {
    for (const { key, value } of changes) {
      if (value === null) delete this.#written[key];
      else this.#written[key] = value;
    }
  }

  async mark(cursor: string, _ageMs: number, applications?: readonly Application[]): Promise<boolean> {
    this.applications = applications ?? this.applications;
    this.marked = { ...this.#written };
    this.#cursor = cursor;
    return true;
  }

  async settle(): Promise<void> {}
  async close(): Promise<void> {}
}
