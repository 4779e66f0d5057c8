// One watch that the live queries of a client share. It holds changes back until their cursor.
//
// All watches of a client get a cursor in the same call (W9). So whenever other code runs, its
// feeds have together delivered one consistent cut (W6). A feed that may have missed a change ends
// (W16).
import { KvError } from "../../errors.ts";
import type { WatchedChange } from "../../protocol/client-messages.ts";
import { MultiMap } from "../collections/live/multi-map.ts";
import { prefixOf } from "../collections/queries/ranges.ts";
import type { ClientInternals } from "../requests/client-internals.ts";
import type { Deadline } from "../waits/deadline.ts";
import { ChangeFeed, type FeedListener, type ReachedCursor } from "../watches/change-feed.ts";
import { LiveProgress } from "../watches/live-progress.ts";
import { type KeyState, stateOf } from "./snapshot.ts";

export interface FeedHost extends ClientInternals {
  /** By the client's prefix and the folder. */
  readonly cutFeeds: Map<string, CutFeed>;
}

export interface Reader {
  changed(state: KeyState): void;
  /** @param error Undefined if the leader still answers. */
  lost(error?: KvError): void;
}

/**
 * What one feed covers: the definition of a collection, one of its tenants, or else the first
 * segment of a key. With a watch for each key, a run could not tell whether a new key has changed
 * since its cut.
 */
const FOLDER = /^(?:[^:~]*:definition~|[^:~]*:[^:~]*:(?=record:|\w+\.\d+:)|[^:~/]*[:~/]?)/;

/** Also for the prefix of a scan. A client whose own prefix has a `~` sees only one partition. */
export function folderOf({ finder, prefix }: ClientInternals, key: string): string {
  if (prefix.includes("~")) return "";
  // An application may only watch within its prefix, which its keys may spell out.
  const lengthMin = (finder.grant?.prefix.length ?? 0) - prefix.length;
  return key.slice(0, Math.max(lengthMin, FOLDER.exec(key)?.[0].length ?? 0));
}

/** A key is followed under the name of its partition, if it has one. */
export function subjectOf({ prefix }: ClientInternals, key: string): string {
  return prefix.includes("~") ? "" : prefixOf(key) || key;
}

export class CutFeed implements FeedListener {
  /** The readers that get every change. */
  readonly running = new Set<Reader>();
  readonly #internals: ClientInternals;
  readonly #subjectsOf = new Map<Reader, ReadonlySet<string>>();
  readonly #bySubject = new MultiMap<Reader>();
  readonly #feed: ChangeFeed;
  readonly #progress = new LiveProgress();
  readonly #staged = new Map<string, WatchedChange>();
  readonly #unregister: () => void;
  /** `live` from its first cursor on. */
  #state: "new" | "live" | "ended" = "new";

  /** The feed ends when its last reader leaves. */
  static join(internals: FeedHost, folder: string, reader: Reader): CutFeed {
    const feeds = internals.cutFeeds;
    const name = JSON.stringify([internals.prefix, folder]);
    const feed = feeds.get(name) ?? new CutFeed(internals, folder, () => feeds.delete(name));
    feeds.set(name, feed);
    feed.follow(reader, new Set());
    return feed;
  }

  private constructor(internals: ClientInternals, prefix: string, unregister: () => void) {
    this.#internals = internals;
    this.#unregister = unregister;
    this.#feed = new ChangeFeed(internals.finder, { prefix, clientPrefix: internals.prefix, since: "now" }, this);
    this.#feed.start();
  }

  get isLive(): boolean {
    return this.#state === "live";
  }

  /** From now on, the reader gets only the changes of these subjects. */
  follow(reader: Reader, subjects: ReadonlySet<string>): void {
    const before = this.#subjectsOf.get(reader);
    for (const subject of before ?? []) if (!subjects.has(subject)) this.#bySubject.delete(subject, reader);
    for (const subject of subjects) if (!before?.has(subject)) this.#bySubject.add(subject, reader);
    this.#subjectsOf.set(reader, subjects);
    this.running.delete(reader);
  }

  leave(reader: Reader): void {
    this.follow(reader, new Set());
    this.#subjectsOf.delete(reader);
    if (this.#subjectsOf.size === 0) this.#end();
  }

  /**
   * Resolves when it has delivered every write up to this version, or has ended.
   * @throws KvError TIMEOUT
   */
  async reach(version: string, deadline: Deadline): Promise<void> {
    if ((await this.#progress.until(version, deadline, () => this.#feed.requestCursor())) !== "deadline") return;
    throw new KvError("TIMEOUT", "the leader did not confirm the reads of watchQuery in time: check `status`");
  }

  changed(changes: readonly WatchedChange[]): void {
    // No key is read before the first cursor.
    if (this.isLive) for (const change of changes) this.#staged.set(change.key, change);
  }

  reached(cursor: ReachedCursor): void {
    this.#state = "live";
    this.#deliver(cursor.asOfMs);
    this.#progress.advance(cursor, undefined);
  }

  #deliver(sentAtMs: number): void {
    for (const change of this.#staged.values()) {
      const state = stateOf(change, sentAtMs);
      for (const reader of this.running) reader.changed(state);
      for (const reader of this.#bySubject.get(subjectOf(this.#internals, state.key))) reader.changed(state);
    }
    this.#staged.clear();
  }

  /** The listing that follows does not name the keys that are gone (W4). */
  reset(): void {
    if (this.isLive) this.#end();
  }

  behind(): void {
    this.#end(); // W9
  }

  failed(error: KvError): void {
    this.#end(error);
  }

  #end(error?: KvError): void {
    if (this.#state === "ended") return;
    this.#state = "ended";
    this.#feed.close();
    this.#progress.close();
    this.#unregister();
    for (const reader of this.#subjectsOf.keys()) reader.lost(error);
  }
}
