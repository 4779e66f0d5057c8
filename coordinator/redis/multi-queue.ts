// A client's MULTI state: the commands queued for EXEC, and the versions of its watched keys. Each
// transaction gets a new instance.
//
// It counts against the port's memory budget. An evicted transaction is aborted, and its connection
// stays open: a client that reconnects might send the rest of its commands without MULTI.
import type { Holder, MemoryBudget } from "../../shared/net/memory-budget.ts";
import { BATCH, OK } from "./replies.ts";
import { argsBytes, detached, type Reply, RedisError } from "./resp.ts";
import type { Versions } from "./keyspace/snapshots.ts";

const QUEUED = { status: "QUEUED" };
const QUEUED_MAX = 10_000;
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;
/** What a queued command or a watched key takes beside its strings. */
const ENTRY_BYTES = 96;

interface Client {
  readonly peer: string;
  readonly token: string;
}

export interface Queued<Request> {
  readonly requests: readonly Request[];
  readonly watched: Versions;
  /** The memory of both. */
  readonly bytes: number;
}

export class MultiQueue<Request extends { readonly args: readonly string[] }> implements Holder {
  heldBytes = 0;
  readonly isWaiting = false;
  readonly #client: Client;
  readonly #memory: MemoryBudget;
  /** Undefined if the client has not sent MULTI. */
  #queued: Request[] | undefined;
  #bytes = 0;
  readonly #watched = new Map<string, string | null>();
  /**
   * Makes EXEC abort, because a command was rejected or a WATCH failed. A client may ignore the
   * failed WATCH, and EXEC would then overwrite concurrent writes.
   */
  #isAborted = false;
  /** The error for all further commands, once it is evicted. */
  #eviction: string | undefined;

  constructor(client: Client, memory: MemoryBudget) {
    this.#client = client;
    this.#memory = memory;
  }

  get peer(): string {
    return this.#client.peer;
  }

  get token(): string {
    return this.#client.token;
  }

  get isOpen(): boolean {
    return this.#queued !== undefined;
  }

  get requests(): readonly Request[] {
    return this.#queued ?? [];
  }

  begin(): Reply {
    if (this.isOpen) throw new RedisError("ERR MULTI calls can not be nested");
    this.#queued = [];
    return OK;
  }

  /** @throws RedisError if the queue is full, or was evicted */
  add(request: Request): Reply {
    this.#checkIsKept();
    for (const arg of request.args) this.#bytes += arg.length;
    if (this.#queued === undefined || this.#queued.length >= QUEUED_MAX || this.#bytes > QUEUED_BYTES_MAX) {
      this.#drop();
      throw new RedisError(`ERR more than ${QUEUED_MAX} commands or ${QUEUED_BYTES_MAX} bytes in MULTI`);
    }
    this.#queued.push({ ...request, args: request.args.map(detached) });
    this.#grow(argsBytes(request.args) + ENTRY_BYTES);
    return QUEUED;
  }

  abort(): void {
    if (this.isOpen) this.#isAborted = true;
  }

  /** EXEC does nothing if one of these keys changes before it, or if they cannot be read. */
  async watch(
    keysOf: () => readonly string[],
    read: (keys: readonly string[]) => Promise<readonly (readonly [key: string, version: string | null])[]>,
  ): Promise<Reply> {
    try {
      const keys = keysOf().filter((key) => !this.#watched.has(key));
      for (let at = 0; at < keys.length; at += BATCH) {
        const batch = keys.slice(at, at + BATCH);
        const versions = await read(batch);
        this.#checkIsKept();
        for (const [key, version] of versions) this.#watched.set(key, version);
        this.#grow(argsBytes(batch) + batch.length * ENTRY_BYTES);
      }
      return OK;
    } catch (error) {
      this.#isAborted = true;
      throw error;
    }
  }

  /** @throws RedisError if the transaction has to abort */
  end(): Queued<Request> {
    if (this.#eviction !== undefined)
      throw new RedisError(`EXECABORT Transaction discarded because of: ${this.#eviction}`);
    if (this.#isAborted) throw new RedisError("EXECABORT Transaction discarded because of previous errors.");
    return { requests: this.requests, watched: this.#watched, bytes: this.heldBytes };
  }

  evict(reason: string): void {
    this.#eviction = `TRYAGAIN ${reason}; nothing of this transaction was done`;
    this.#drop();
  }

  /** @throws RedisError */
  #grow(bytes: number): void {
    this.heldBytes += bytes;
    this.#memory.update(this, true);
    this.#checkIsKept();
  }

  #checkIsKept(): void {
    if (this.#eviction !== undefined) throw new RedisError(this.#eviction);
  }

  #drop(): void {
    this.#isAborted = true;
    this.#queued &&= [];
    this.#watched.clear();
    this.heldBytes = 0;
    this.#memory.release(this);
  }
}
