// A client's MULTI state: the commands queued for EXEC, and the versions of its watched keys. Each
// transaction gets a new instance.
import { OK } from "./replies.ts";
import { type Reply, RedisError } from "./resp.ts";
import type { Versions } from "./keyspace/optimistic.ts";

const QUEUED = { status: "QUEUED" };
const QUEUED_MAX = 10_000;
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;

export class MultiQueue<Request extends { readonly args: readonly string[] }> {
  /** Undefined if the client has not sent MULTI. */
  #queued: Request[] | undefined;
  #bytes = 0;
  readonly #watched = new Map<string, string | null>();
  /**
   * Makes EXEC abort, because a command was rejected or a WATCH failed. A client may ignore the
   * failed WATCH, and EXEC would then overwrite concurrent writes.
   */
  #isAborted = false;

  get isOpen(): boolean {
    return this.#queued !== undefined;
  }

  begin(): Reply {
    if (this.isOpen) throw new RedisError("ERR MULTI calls can not be nested");
    this.#queued = [];
    return OK;
  }

  /** @throws RedisError if the queue is full */
  add(request: Request): Reply {
    for (const arg of request.args) this.#bytes += arg.length;
    if (this.#queued === undefined || this.#queued.length >= QUEUED_MAX || this.#bytes > QUEUED_BYTES_MAX) {
      this.abort();
      this.#queued = [];
      throw new RedisError(`ERR more than ${QUEUED_MAX} commands or ${QUEUED_BYTES_MAX} bytes in MULTI`);
    }
    this.#queued.push(request);
    return QUEUED;
  }

  abort(): void {
    if (this.isOpen) this.#isAborted = true;
  }

  /** EXEC does nothing if one of these keys changes before it, or if they cannot be read. */
  async watch(read: () => Promise<Versions>): Promise<Reply> {
    try {
      for (const [key, version] of await read()) if (!this.#watched.has(key)) this.#watched.set(key, version);
      return OK;
    } catch (error) {
      this.#isAborted = true;
      throw error;
    }
  }

  /** @throws RedisError if the transaction has to abort */
  end(): { readonly requests: readonly Request[]; readonly watched: Versions } {
    if (this.#isAborted) throw new RedisError("EXECABORT Transaction discarded because of previous errors.");
    return { requests: this.#queued ?? [], watched: this.#watched };
  }
}
