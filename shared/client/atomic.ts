// Builds an atomic multi-key write (`kv.atomic()`): version checks and changes in one request.
//
//   await kv.atomic().check("ann@b.c", null).put("ann@b.c", "1").put("user:1", json).commit();
import { KvError } from "../errors.ts";
import { type AtomicChange, atomicBytes, type AtomicCheck, type AtomicRequest } from "../protocol/atomic.ts";
import type { WireValue } from "../model/record.ts";
import { atomicBounds } from "./bounds.ts";
import { warnIfIgnored } from "./warnings.ts";
import { toJson } from "./json.ts";
import { type Bounds, checkKey, checkOptions, type CommitOptions, NO_OPTIONS, type PutOptions } from "./options.ts";
import type { Committed } from "./results.ts";
import type { NewMessage } from "./streams/format.ts";
import type { StreamOf } from "./streams/stream.ts";

export interface AtomicHost {
  readonly client?: object;
  /** @throws KvError BAD_REQUEST, TOO_LARGE */
  readonly wireValue: (value: unknown) => WireValue;
  /** @throws KvError BAD_REQUEST, INVALID_VALUE, TOO_LARGE */
  readonly message: <Value>(stream: StreamOf<Value>, value: Value) => NewMessage;
  readonly commit: (
    request: AtomicRequest,
    messages: readonly NewMessage[],
    options: CommitOptions,
  ) => Promise<Committed>;
}

/**
 * A set of version checks and changes that commit atomically. Nothing is sent before `commit`. The
 * checks see the state before the changes, and changes to one key apply in order.
 */
export class Atomic {
  readonly #host: AtomicHost;
  readonly #checks: AtomicCheck[] = [];
  readonly #changes: AtomicChange[] = [];
  readonly #messages: NewMessage[] = [];
  #isCommitted = false;

  /** Use `kv.atomic()`. */
  constructor(host: AtomicHost) {
    this.#host = host;
  }

  /** For adapters: the client that commits the changes, if they are an `Atomic`. */
  static clientOf(changes: object): object | undefined {
    return #host in changes ? changes.#host.client : undefined;
  }

  /**
   * Commits only if the key still has this version (compare-and-set). Null: only if it is absent.
   * @param version From `get`, `put` or an earlier commit. An entry is accepted, too.
   */
  check(key: string, version: string | { readonly version: string } | null): this {
    this.#checkIsOpen();
    checkKey(key);
    const wanted = typeof version === "object" && version !== null ? version.version : version;
    if (wanted !== null && (typeof wanted !== "string" || wanted === ""))
      throw new KvError("BAD_REQUEST", "check needs a version that get or put returned, or null; nothing was sent");
    this.#checks.push({ key, version: wanted });
    return this;
  }

  put(key: string, value: string | Uint8Array, options: Pick<PutOptions, "ttlMs" | "expiresAt"> = NO_OPTIONS): this {
    this.#checkIsOpen();
    checkKey(key);
    checkOptions("atomicPut", options);
    const { ttlMs, expiresAt } = options;
    this.#changes.push({
      op: "put",
      key,
      value: this.#host.wireValue(value),
      ...(ttlMs !== undefined && { ttlMs }),
      ...(expiresAt && { expiresAt: expiresAt.getTime() }),
    });
    return this;
  }

  /** Stores a value as JSON, as `kv.putJson` does. */
  putJson<Value>(key: string, value: Value, options?: Pick<PutOptions, "ttlMs" | "expiresAt">): this {
    return this.put(key, toJson(key, value), options);
  }

  /** Deletes the key if it exists. */
  delete(key: string): this;
  delete(key: string, options?: unknown): this {
    this.#checkIsOpen();
    checkKey(key);
    warnIfIgnored("atomic.delete", options, "it has no options. For a condition, use check");
    this.#changes.push({ op: "delete", key });
    return this;
  }

  /**
   * Adds to a counter, as `kv.increment` does.
   * @param bounds If the counter would pass one, the whole commit fails with OUT_OF_BOUNDS.
   */
  increment(key: string, by: number | bigint = 1, bounds?: Bounds): this {
    this.#checkIsOpen();
    checkKey(key);
    if (typeof by !== "bigint" && !Number.isSafeInteger(by))
      throw new KvError("BAD_REQUEST", `by must be a whole number, not ${String(by)}; nothing was sent`);
    this.#changes.push({ op: "increment", key, by: String(by), ...atomicBounds(bounds) });
    return this;
  }

  /** Appends a message to a stream, as `stream.add` does. */
  add<Value>(stream: StreamOf<Value>, value: Value): this {
    this.#checkIsOpen();
    this.#messages.push(this.#host.message(stream, value));
    return this;
  }

  /**
   * Applies all changes atomically. On failure, check `error.outcome`, as for `put`.
   * @throws KvError CONDITION_FAILED if a check fails: `details.key` is its key, and
   * `details.version` the current version. OUT_OF_BOUNDS if an increment would pass `min` or `max`.
   * Also NOT_A_NUMBER, TOO_LARGE, TIMEOUT, …
   */
  async commit(options: CommitOptions = NO_OPTIONS): Promise<Committed> {
    checkOptions("commit", options);
    this.#checkIsOpen();
    this.#isCommitted = true;
    atomicBytes(this.#checks, this.#changes);
    return await this.#host.commit({ checks: this.#checks, changes: this.#changes }, this.#messages, options);
  }

  #checkIsOpen(): void {
    if (this.#isCommitted)
      throw new KvError("BAD_REQUEST", "commit was called before: begin a new one with kv.atomic(); nothing was sent");
  }
}
