// `stream.read`: the messages of a stream as an async iterator (S4 to S6).
//
// Its whole state is the last message that it has delivered: its id, and the commit that stored it.
// It reads the next page when the loop asks for more, so a slow loop buffers one page, and a
// failover only repeats a read.
import { KvError } from "../../errors.ts";
import { queueMicrotask } from "../../process/timers.ts";
import { closable } from "../waits/closable.ts";
import type { Entry } from "../values/entry.ts";
import type { ReadOptions } from "../values/options.ts";
import { onAbort } from "../waits/abort.ts";
import { isRetryable, retryTransient } from "../requests/retries/retry-transient.ts";
import { backoffMs } from "../waits/deadline.ts";
import { lastIdOf, seriesOf } from "../../model/stream.ts";
import { decodePage, type Origin, originOf, type Stored } from "./page.ts";
import type { Push, StreamSource } from "./source.ts";

/** The cluster's time may differ by this much between two answers, as in a failover (E2). */
const TIME_ERROR_MS = 5_000;

/** A message of a stream. */
export interface Message<Value = unknown> {
  /** 1 for the first message of a stream, and one more for each further one. A delete skips an id. */
  readonly id: number;
  readonly value: Value;
}

export interface ReaderHost<Value> {
  /** For error messages. */
  readonly name: string;
  readonly source: StreamSource;
  /** @throws KvError INVALID_VALUE */
  readonly validate: (key: string, message: Message) => Value;
  /** Called once, at the end. */
  readonly closed: () => void;
}

/**
 * The result of `stream.read`. Loop over it with `for await`. The loop throws CURSOR_EXPIRED if the
 * next message has expired, and INVALID_VALUE if the schema refuses it.
 *
 * To skip an invalid message, read after its `details.id`. After a restore, CURSOR_EXPIRED can mean
 * that the ids have gone back: `after: 0` then begins with the first message. If you shorten
 * `ttlMs`, newer messages expire before older ones, and readers report that gap.
 */
export class StreamReader<Value = unknown> implements AsyncIterable<Message<Value>>, Disposable {
  /**
   * Resolves when the position is fixed: the reader gets every message that is added from then on.
   * Rejects if it cannot begin there, or is closed first.
   */
  readonly ready: Promise<void>;
  readonly #host: ReaderHost<Value>;
  readonly #waits: boolean;
  readonly #closing = new AbortController();
  readonly #messages = closable(this.#deliver(), () => this.close());
  #lastId = 0;
  /** Of the message `#lastId`. Undefined if that had expired before the reader began. */
  #lastOrigin: Origin | undefined;
  /** A version of the head that is known to belong to that message. */
  #checkedVersion: string | undefined;
  /** The highest id that is known to exist. */
  #head = 0;
  #page: readonly Stored[] = [];
  /**
   * S6: the source's count of reads when this reader began, or got its last page. Those reads may
   * predate a delete, so it shares only later ones.
   */
  #staleReads: number;
  /** Ends the wait for the cluster, or for a new message. */
  #interrupt: () => void = () => {};
  #unsubscribeAbort: (() => void) | undefined;
  #isClosed = false;

  /** Use `stream.read`. */
  constructor(host: ReaderHost<Value>, options: ReadOptions) {
    const { wait = true, signal } = options;
    this.#host = host;
    this.#waits = wait;
    this.#lastId = options.after ?? 0;
    this.#staleReads = host.source.readsBegun;
    this.ready = this.#begin(options);
    this.ready.catch(() => this.#release()); // the loop gets the error, too
    if (signal?.aborted === true) queueMicrotask(() => this.close()); // the caller gets the reader before it ends
    else if (signal) this.#unsubscribeAbort = onAbort(signal, () => this.close());
  }

  /**
   * The id of the last message that the loop has received. Once `ready`, and before the first
   * message, it is the id that the reader starts after. Pass it as `after` to resume.
   */
  get lastId(): number {
    return this.#lastId;
  }

  /** Ends the loop. `using` calls it for you. */
  close(): void {
    this.#isClosed = true;
    this.#release();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** @throws KvError CURSOR_EXPIRED if the next message has expired, INVALID_VALUE, … */
  [Symbol.asyncIterator](): AsyncGenerator<Message<Value>, void, undefined> {
    return this.#messages;
  }

  async #begin({ after, last = 0 }: ReadOptions): Promise<void> {
    this.#head = await this.#readHead();
    const start = after ?? Math.max(0, this.#head - last);
    this.#lastId = start;
    if (start === this.#head && this.#waits) this.#lastOrigin = await this.#readOrigin(start);
    if (start === this.#head) return;
    this.#page = await this.#readPage();
    const [first] = this.#page;
    // Only a given id must be continued. Otherwise it begins with the oldest message that is kept.
    if (after === undefined || after === 0) this.#lastId = first ? first.id - 1 : this.#head;
    else this.#checkIsNext(first);
  }

  async *#deliver(): AsyncGenerator<Message<Value>, void, undefined> {
    try {
      await this.ready;
      for (;;) {
        for (const stored of this.#page) {
          if (this.#isClosed) return;
          this.#checkIsNext(stored);
          const value = this.#host.validate(stored.origin.key, stored);
          this.#lastId = stored.id;
          this.#lastOrigin = stored.origin;
          yield { id: stored.id, value };
        }
        this.#page = [];
        if (this.#lastId >= this.#head && !this.#waits) return;
        if (this.#lastId >= this.#head) this.#page = await this.#waitForNext();
        if (this.#page.length > 0) continue;
        this.#page = await this.#readPage();
        await this.#checkContinues(this.#page[0]?.origin);
        this.#checkIsNext(this.#page[0]);
      }
    } catch (error) {
      if (!this.#isClosed) throw error;
    } finally {
      this.close();
    }
  }

  /** S4. @throws KvError CURSOR_EXPIRED */
  #checkIsNext(found: Message | undefined): void {
    const id = this.#lastId + 1;
    if (found?.id === id) return;
    const next = Math.max(found?.id ?? this.#head + 1, id + 1);
    const text = `message ${id} of the stream ${JSON.stringify(this.#host.name)} has expired or was deleted`;
    throw new KvError("CURSOR_EXPIRED", `${text}: reload your state, and read after ${next - 1}`, { id, next });
  }

  /**
   * S5
   * @param next Of the message that has just been read after the last one
   * @throws KvError CURSOR_EXPIRED if the last message has been replaced or deleted
   */
  async #checkContinues(next?: Origin): Promise<void> {
    const last = this.#lastOrigin;
    if (next && last && seriesOf(next.commit) === seriesOf(last.commit)) return;
    const stored = next && next.firstId <= this.#lastId ? next : await this.#readOrigin(this.#lastId);
    if (stored && stored.commit !== last?.commit)
      throw this.#replaced(`has another message ${this.#lastId} now`, this.#head);
    if (!stored && next && last && (await this.#isUnexpired(last, next)))
      throw this.#replaced(`has lost message ${this.#lastId} before its expiry`, this.#head);
  }

  /**
   * Whether a chunk that was just found missing cannot have expired. The next page tells the
   * cluster's time. It is read again, because this process may have stalled since.
   * @throws KvError CURSOR_EXPIRED if the next message is gone, too
   */
  async #isUnexpired({ expiresAtMs }: Origin, next: Origin): Promise<boolean> {
    const isEarly = (read: Origin | undefined): boolean => (read?.readAtMs ?? Infinity) + TIME_ERROR_MS < expiresAtMs;
    if (!isEarly(next)) return false;
    const [again] = await this.#readPage();
    if (isEarly(again?.origin)) return true;
    this.#checkIsNext(again);
    return false;
  }

  async #readOrigin(id: number): Promise<Origin | undefined> {
    const [entry] = id === 0 ? [] : await this.#readChunks(id - 1, id);
    return entry && originOf(entry);
  }

  /** @throws KvError CURSOR_EXPIRED if the reader is beyond it */
  async #readHead(): Promise<number> {
    const head = await this.#ask(() => this.#host.source.readHead());
    if (head >= this.#lastId) return head;
    throw this.#replaced(`ends at ${head}, before message ${this.#lastId}`, head);
  }

  #replaced(finding: string, head: number): KvError {
    const text = `the stream ${JSON.stringify(this.#host.name)} ${finding}`;
    const advice = "It was deleted or restored: reload your state, and read it anew";
    return new KvError("CURSOR_EXPIRED", `${text}. ${advice}`, { id: this.#lastId + 1, next: head + 1 });
  }

  async #readPage(head = this.#head): Promise<readonly Stored[]> {
    return decodePage(await this.#readChunks(this.#lastId, head), this.#lastId);
  }

  /** Readers that share a page update `#staleReads` before any of them resumes, so they share the next one, too. */
  #readChunks(after: number, head: number): Promise<readonly Entry[]> {
    const { source } = this.#host;
    const countStaleReads = (): void => void (this.#staleReads = source.readsBegun);
    return this.#ask(() => source.readPage(after, head, this.#staleReads).finally(countStaleReads));
  }

  /**
   * Waits until there is a message after the last one, and moves `#head` there.
   * @returns the first page of new messages, if the watch has led to it
   */
  async #waitForNext(): Promise<readonly Stored[]> {
    const { source } = this.#host;
    for (;;) {
      this.#checkIsOpen();
      let unsubscribe = (): void => {};
      const changed = new Promise<Push | undefined>((resolve) => (unsubscribe = source.onChange(resolve)));
      try {
        const watched = source.watchedHead() ?? this.#lastId;
        const version = source.watchedVersion;
        const found = watched > this.#lastId ? await this.#watchedPage(watched) : [];
        if (found.length > 0) return found;
        // Another head means that the watch lags, that messages have expired, or that the stream has gone back.
        const head = watched === this.#lastId ? watched : await this.#readHead();
        if (head > this.#lastId) {
          this.#head = head;
          return [];
        }
        if (watched === this.#lastId) await this.#checkHeadVersion(version);
        const page = this.#pushedPage(await this.#unlessClosed(changed));
        if (page.length > 0) {
          this.#head = this.#lastId + page.length;
          return page;
        }
      } finally {
        unsubscribe();
      }
    }
  }

  /** S6: the watch's head may be that of a deleted stream, so only the messages that are found count. */
  async #watchedPage(watched: number): Promise<readonly Stored[]> {
    const page = await this.#readPage(watched);
    const last = page.at(-1);
    if (!last) return [];
    this.#head = last.id;
    await this.#checkContinues(page[0]?.origin);
    return page;
  }

  /**
   * S6: the watch may lag, so a push may be from a stream that has been deleted since.
   * @returns its messages, if it directly follows the commit of the last one, and has no gap
   */
  #pushedPage(push: Push | undefined): readonly Stored[] {
    if (!push || push.replaced !== this.#lastOrigin?.version) return [];
    const chunks = push.chunks.filter(({ key }) => lastIdOf(key) > this.#lastId && lastIdOf(key) <= push.head);
    const page = decodePage(chunks, this.#lastId);
    return page.length === push.head - this.#lastId ? page : [];
  }

  /** A stream that was replaced may have grown to the same length. */
  async #checkHeadVersion(version: string | undefined): Promise<void> {
    if (version === undefined || version === this.#lastOrigin?.version || version === this.#checkedVersion) return;
    await this.#checkContinues();
    this.#checkedVersion = version;
  }

  /** A reader that waits for messages also waits for the cluster. */
  #ask<Result>(read: () => Promise<Result>): Promise<Result> {
    this.#checkIsOpen();
    const { signal } = this.#closing;
    const options = { pauseMs: backoffMs, shouldRetry: isRetryable, signal };
    return this.#unlessClosed(this.#waits ? retryTransient(read, options) : read());
  }

  #unlessClosed<Result>(work: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#interrupt = () => reject(cancelled());
      if (this.#isClosed) this.#interrupt();
      work.then(resolve, reject);
    });
  }

  #checkIsOpen(): void {
    if (this.#isClosed) throw cancelled();
  }

  #release(): void {
    if (this.#closing.signal.aborted) return;
    this.#closing.abort();
    this.#interrupt();
    this.#unsubscribeAbort?.();
    this.#host.closed();
  }
}

function cancelled(): KvError {
  return new KvError("CANCELLED", "the reader was closed");
}
