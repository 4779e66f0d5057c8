// Builds an atomic multi-key write (`kv.atomic()`): version checks and changes in one request.
//
//   await kv.atomic().check("ann@b.c", null).put("ann@b.c", "1").put("user:1", json).commit();
import { KvError } from "../../errors.ts";
import {
  atomicBytes,
  type AtomicCheck,
  type AtomicRequest,
  conditionOf,
  type KeyChange,
  type WithConditions,
} from "../../protocol/atomic.ts";
import type { WireValue } from "../../model/record.ts";
import { wireBounds } from "../values/bounds.ts";
import { toJson } from "../values/json.ts";
import {
  type ChangeOptions,
  checkIncrement,
  checkIsCommitted,
  checkKey,
  checkOptions,
  checkText,
  type CommitOptions,
  type Conditions,
  type CounterOptions,
  NO_OPTIONS,
} from "../values/options.ts";
import type { Committed } from "../requests/results.ts";
import type { NewMessage } from "../streams/format.ts";
import type { StreamOf } from "../streams/stream.ts";

export interface AtomicHost {
  readonly client?: object;
  /** @throws KvError BAD_REQUEST, TOO_LARGE */
  readonly wireValue: (value: unknown) => WireValue;
  /** @throws KvError BAD_REQUEST, INVALID_VALUE, TOO_LARGE */
  readonly message: <Value>(stream: StreamOf<Value>, value: Value) => NewMessage;
  readonly commit: (
    request: AtomicRequest<KeyChange>,
    messages: readonly NewMessage[],
    options: CommitOptions,
  ) => Promise<Committed>;
}

/**
 * The protocol's delete has no `ifAbsent`, but a put that has already expired leaves the key absent
 * (E7). A check would miss earlier changes of the key, and its failure would count as a conflict.
 */
const DELETE_IF_ABSENT = { op: "put", value: "", expiresAt: 1, ifAbsent: true } as const;

type Precondition = (options: CommitOptions) => Promise<void>;

/**
 * A set of version checks and changes that commit atomically. Nothing is sent before `commit`. The
 * checks see the state before the changes. Changes to one key apply in order, and the condition of
 * one sees the earlier ones. If a check or a condition does not hold, nothing changes.
 */
export class Atomic {
  readonly #host: AtomicHost;
  readonly #checks: AtomicCheck[] = [];
  readonly #changes: KeyChange[] = [];
  readonly #messages: NewMessage[] = [];
  readonly #preconditions: Precondition[] = [];
  #givesWay: true | undefined;
  #isCommitted = false;

  /** Use `kv.atomic()`. */
  constructor(host: AtomicHost) {
    this.#host = host;
  }

  /** For adapters: the client that commits the changes, if they are an `Atomic` of this module. */
  static clientOf(changes: object): object | undefined {
    return #host in changes ? changes.#host.client : undefined;
  }

  /** For transactions: the change that was just added. */
  static lastChangeOf(changes: Atomic): KeyChange {
    const change = changes.#changes.at(-1) as KeyChange;
    const isDelete = change.op === "put" && change.ifAbsent && change.expiresAt === DELETE_IF_ABSENT.expiresAt;
    return isDelete ? { ...change, op: "delete" } : change;
  }

  /** For transactions: the ranges that they have read. */
  static checkRanges(changes: Atomic, ranges: readonly AtomicCheck[]): void {
    changes.#checks.push(...ranges);
  }

  /** For transactions: the leader may refuse the commit for the sake of an older one (T17). */
  static giveWay(changes: Atomic): void {
    changes.#givesWay = true;
  }

  /** For adapters: the commit waits for this before it sends anything, and fails with it. */
  static require(changes: Atomic, precondition: Precondition): void {
    changes.#preconditions.push(precondition);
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
    checkIsCommitted(wanted);
    checkText(wanted ?? "", "the version");
    this.#checks.push({ key, version: wanted });
    return this;
  }

  /** Stores a value, with the expiry and the condition that `kv.put` takes. */
  put(key: string, value: string | Uint8Array, options: ChangeOptions = NO_OPTIONS): this {
    this.#checkIsOpen();
    checkKey(key);
    checkOptions("put in a transaction", options);
    const { ttlMs, expiresAt, keepTtl = false } = options;
    this.#changes.push({
      op: "put",
      key,
      value: this.#host.wireValue(value),
      ...(ttlMs !== undefined && { ttlMs }),
      ...(expiresAt && { expiresAt: expiresAt.getTime() }),
      ...(keepTtl && { keepTtl }),
      ...this.#wireCondition("put", options),
    });
    return this;
  }

  /** Stores a value as JSON, as `kv.putJson` does. */
  putJson<Value>(key: string, value: Value, options?: ChangeOptions): this {
    return this.put(key, toJson(key, value), options);
  }

  /** Deletes the key if it exists, or on a condition, as `kv.delete` does. */
  delete(key: string, options: Conditions = NO_OPTIONS): this {
    this.#checkIsOpen();
    checkKey(key);
    checkOptions("delete in a transaction", options);
    if (options.ifVersion === null) this.#changes.push({ ...DELETE_IF_ABSENT, key });
    else this.#changes.push({ op: "delete", key, ...this.#wireCondition("delete", options) });
    return this;
  }

  #wireCondition(op: "put" | "delete", options: WithConditions): object | undefined {
    const name = conditionOf(op, options);
    if (name === undefined) return undefined;
    if (options.ifVersion === null) return { ifAbsent: true };
    return { [name]: name === "ifValue" ? this.#host.wireValue(options.ifValue) : options[name] };
  }

  /**
   * Adds to a counter, as `kv.increment` does. If the counter would pass `min` or `max`, the whole
   * commit fails with OUT_OF_BOUNDS.
   */
  increment(key: string, by: number | bigint = 1, options: CounterOptions = NO_OPTIONS): this {
    this.#checkIsOpen();
    checkKey(key);
    checkIncrement(by);
    checkOptions("increment in a transaction", options);
    const { ttlMs, ...bounds } = options;
    this.#changes.push({ op: "increment", key, by: String(by), ...wireBounds(bounds), ...(ttlMs && { ttlMs }) });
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
   * @throws KvError CONDITION_FAILED if a check or a condition fails: `details.key` is its key, and
   * `details.version` the current version. OUT_OF_BOUNDS if an increment would pass `min` or `max`.
   * Also NOT_A_NUMBER, TOO_LARGE, TIMEOUT, …
   */
  async commit(options: CommitOptions = NO_OPTIONS): Promise<Committed> {
    checkOptions("commit", options);
    this.#checkIsOpen();
    this.#isCommitted = true;
    atomicBytes(this.#checks, this.#changes);
    if (this.#preconditions.length > 0) await Promise.all(this.#preconditions.map((holds) => holds(options)));
    const request = { checks: this.#checks, changes: this.#changes, givesWay: this.#givesWay };
    return await this.#host.commit(request, this.#messages, options);
  }

  #checkIsOpen(): void {
    if (this.#isCommitted)
      throw new KvError("BAD_REQUEST", "commit was called before: begin a new one with kv.atomic(); nothing was sent");
  }
}
