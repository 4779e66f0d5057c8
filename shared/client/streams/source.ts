// What the readers of one stream in a client share: one watch on its head, and the reads in flight.
// So a room with a thousand browsers costs the cluster as much as a room with one.
//
// The watch may skip states of the head. That loses nothing, because it only wakes the readers. If a
// state comes with the chunks of its commit, the readers that are waiting get those, too. They are
// not kept, so an idle stream holds no messages.
import { KvError } from "../../errors.ts";
import { SCAN_LIMIT_MAX } from "../../limits.ts";
import type { WatchedChange } from "../../protocol/client-messages.ts";
import type { ChangeFeed } from "../watches/change-feed.ts";
import { Entry } from "../values/entry.ts";
import { headKey, messageKey, messagePrefix, parseHead } from "../../model/stream.ts";
import { headOf } from "./format.ts";
import { readChunks, type StreamStore } from "./store.ts";

/** Overrides the consistency level of the application's client. */
const QUORUM = { consistency: "quorum" } as const;

/** Changes the form in which readers get a page of chunks. It may cut the page short. */
export type View = (chunks: readonly Entry[]) => readonly Entry[];

/** A commit, as the watch has brought it. */
export interface Push {
  /** The version of the head before it. */
  readonly replaced: string;
  /** The id of its last message. */
  readonly head: number;
  readonly chunks: readonly Entry[];
}

interface Read {
  /** 1 for the first read of a source, and one more for each further one. */
  readonly number: number;
  readonly page: Promise<readonly Entry[]>;
}

type Wake = (push: Push | undefined) => void;

export class StreamSource {
  readonly #store: StreamStore;
  readonly #stream: string;
  readonly #view: View;
  /** The newest read in flight, by range of ids. */
  readonly #reading = new Map<string, Read>();
  #readsBegun = 0;
  readonly #waiting = new Set<Wake>();
  #feed: ChangeFeed | undefined;
  /** The value of the head, as the watch has reported it. Undefined: not yet. */
  #head: unknown;
  #headVersion: string | undefined;
  #error: KvError | undefined;

  constructor(store: StreamStore, stream: string, view: View = (chunks) => chunks) {
    this.#store = store;
    this.#stream = stream;
    this.#view = view;
  }

  /** Whether the watch has ended for good. New readers need a new source then. */
  get hasFailed(): boolean {
    return this.#error !== undefined;
  }

  /** Of the head that `watchedHead` returns. */
  get watchedVersion(): string | undefined {
    return this.#head === undefined ? undefined : this.#headVersion;
  }

  get readsBegun(): number {
    return this.#readsBegun;
  }

  /** The id of the last message. */
  async readHead(): Promise<number> {
    return headOf(this.#stream, await this.#store.client.get(headKey(this.#stream), QUORUM));
  }

  /**
   * The first page of the chunks with the messages after `after`, up to `head`.
   * @param staleReads An earlier `readsBegun`. Only a read that began since then is shared.
   * @returns nothing only if all have expired
   */
  readPage(after: number, head: number, staleReads: number): Promise<readonly Entry[]> {
    const range = `${after} ${head}`;
    const running = this.#reading.get(range);
    if (running && running.number > staleReads) return running.page;
    const page = this.#read(after, head).finally(() => {
      if (this.#reading.get(range)?.page === page) this.#reading.delete(range);
    });
    this.#reading.set(range, { number: ++this.#readsBegun, page });
    return page;
  }

  async #read(after: number, head: number): Promise<readonly Entry[]> {
    if (head > after + 1) {
      const range = { after, upTo: head, pageKeys: SCAN_LIMIT_MAX };
      const { pacer, timeoutMs } = this.#store;
      return this.#view(await pacer.run(1, timeoutMs, () => readChunks(this.#store, this.#stream, range)));
    }
    const entry = await this.#store.client.get(messageKey(this.#stream, head), QUORUM);
    return entry ? this.#view([entry]) : [];
  }

  /**
   * The head that the watch has reported last, which may be stale. The first call starts the watch.
   * @throws KvError if the watch has ended
   */
  watchedHead(): number | undefined {
    if (this.#error) throw this.#error;
    this.#feed ??= this.#watch();
    return this.#head === undefined ? undefined : parseHead(this.#stream, this.#head);
  }

  /** Calls back whenever `watchedHead` may have changed. Returns a function that unsubscribes. */
  onChange(wake: Wake): () => void {
    this.#waiting.add(wake);
    return () => void this.#waiting.delete(wake);
  }

  close(): void {
    this.#feed?.close();
  }

  #watch(): ChangeFeed {
    const key = headKey(this.#stream);
    const feed = this.#store.feed(key, {
      reset: (isRewound) => {
        this.#head = undefined;
        if (isRewound) this.#fail(new KvError("CURSOR_EXPIRED", "the cluster was rolled back: read the stream anew"));
      },
      changed: (changes) => {
        for (const change of changes)
          if (change.key === key) this.#report(change.value, change.version, this.#pushOf(change));
      },
      reached: () => void (this.#head === undefined && this.#report(null)),
      failed: (error, isTransient) => void (isTransient || this.#fail(error)),
    });
    feed.start();
    return feed;
  }

  #pushOf({ value: head, version, commit }: WatchedChange): Push | undefined {
    if (!commit || this.#waiting.size === 0) return undefined;
    const chunks = commit.siblings
      .map(({ suffix, value, expiresAt }) => new Entry({ key: `${this.#stream}~${suffix}`, version, value, expiresAt }))
      .filter(({ key }) => key.startsWith(messagePrefix(this.#stream)));
    return { replaced: commit.replaced, head: Number(head), chunks: this.#view(chunks) };
  }

  #report(head: unknown, version?: string, push?: Push): void {
    this.#headVersion = version;
    this.#head = head;
    for (const wake of this.#waiting) wake(push);
  }

  #fail(error: KvError): void {
    this.#error = error;
    this.close();
    for (const wake of this.#waiting) wake(undefined);
  }
}
