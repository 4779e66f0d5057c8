// The requests that a client sends between MULTI and EXEC, and the keys that it watches. After
// EXEC, the next transaction begins.
import { OK } from "./replies.ts";
import { type Reply, RedisError } from "./resp.ts";
import type { Seen } from "./keyspace/optimistic.ts";

const QUEUED = { status: "QUEUED" };
const QUEUED_MAX = 10_000;
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;

export class Transaction<Request extends { readonly words: readonly string[] }> {
  /** Undefined if the client has not sent MULTI. */
  #queued: Request[] | undefined;
  /** The size of the queued requests. */
  #bytes = 0;
  readonly #watched = new Map<string, string | null>();
  /**
   * Lets EXEC fail, because a command was refused, or a WATCH has failed: the client may go on after
   * that, and EXEC would overwrite what others do.
   */
  #isSpoilt = false;

  /** Whether the client has sent MULTI, and EXEC has to follow. */
  get isOpen(): boolean {
    return this.#queued !== undefined;
  }

  begin(): Reply {
    if (this.isOpen) throw new RedisError("ERR MULTI calls can not be nested");
    this.#queued = [];
    return OK;
  }

  /** Keeps a request for EXEC. @throws RedisError if there are too many */
  add(request: Request): Reply {
    for (const word of request.words) this.#bytes += word.length;
    if (this.#queued === undefined || this.#queued.length >= QUEUED_MAX || this.#bytes > QUEUED_BYTES_MAX) {
      this.spoil();
      this.#queued = [];
      throw new RedisError(`ERR more than ${QUEUED_MAX} commands or ${QUEUED_BYTES_MAX} bytes in MULTI`);
    }
    this.#queued.push(request);
    return QUEUED;
  }

  /** Tells that a command was refused. */
  spoil(): void {
    if (this.isOpen) this.#isSpoilt = true;
  }

  /**
   * EXEC does nothing if one of these keys has another version by then, or if they cannot be read.
   */
  async watch(read: () => Promise<Seen>): Promise<Reply> {
    try {
      for (const [key, version] of await read()) if (!this.#watched.has(key)) this.#watched.set(key, version);
      return OK;
    } catch (error) {
      this.#isSpoilt = true;
      throw error;
    }
  }

  /** What EXEC has to run. @throws RedisError */
  end(): { readonly requests: readonly Request[]; readonly watched: Seen } {
    if (this.#isSpoilt) throw new RedisError("EXECABORT Transaction discarded because of previous errors.");
    return { requests: this.#queued ?? [], watched: this.#watched };
  }
}
