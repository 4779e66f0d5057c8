// Computes read-modify-write updates (conditional put and delete, expire, increment, append). Each
// is a pure function from a key's current value to its new one. key-batch.ts calls it under the
// key's lock, and writes the result.
//
//   increment({ value: "41", … }, { by: "1" })   →   write "42", answer { value: "42", … }
import { KvError } from "../../../shared/errors.ts";
import { type Condition, conditionOf } from "../../../shared/protocol/atomic.ts";
import type { RequestOf, UpdateName } from "../../../shared/protocol/operations.ts";
import { format, valueBytes, type Version, type WireValue } from "../../../shared/model/record.ts";
import { concatValues, sameValue, textOf } from "../../../shared/model/value.ts";

/**
 * Stands for a value that was not fetched or kept. It is present, no counter, and equal to no other
 * value. It must never be stored.
 */
export const OMITTED: WireValue = Object.freeze({ base64: "" });

export interface Content {
  /** Null: the key is absent. */
  readonly value: WireValue | null;
  /** In ms of the cluster's time. 0: never. */
  readonly expiresAt: number;
}

/** A key's current state. If the value has expired, the key is absent. */
export interface Current extends Content {
  /** The version that clients see. */
  readonly version: Version;
}

export interface UpdateContext {
  /** The cluster's time in ms. */
  readonly time: number;
  readonly valueBytesMax: number;
}

export type Change =
  /** Write this. `answer` is sent to the client, together with the version. */
  | { readonly type: "write"; readonly content: Content; readonly answer?: object }
  /** Nothing is written. */
  | { readonly type: "keep"; readonly answer: object }
  | { readonly type: "refuse"; readonly error: KvError };

type Update<Name extends UpdateName> = (current: Current, request: RequestOf<Name>, now: UpdateContext) => Change;

const UPDATES: { readonly [Name in UpdateName]: Update<Name> } = {
  put,
  delete: remove,
  expire,
  increment,
  append,
};

export function applyUpdate(current: Current, request: RequestOf<UpdateName>, now: UpdateContext): Change {
  return (UPDATES[request.op] as Update<UpdateName>)(current, request, now);
}

/**
 * Whether the update needs more than the version, the expiry, and a value as short as a counter.
 */
export function needsValue(request: RequestOf<UpdateName>): boolean {
  if (request.op === "put" || request.op === "delete")
    return request.ifValue !== undefined || request.previous === true;
  return request.op !== "increment";
}

/**
 * The answer for a retry whose first attempt has written `content`. Undefined if that attempt's
 * answer is not known any more.
 */
export function answerAgain(
  request: RequestOf<UpdateName> | undefined,
  { value, expiresAt }: Content,
  time: number,
): object | undefined {
  if (request === undefined) return {};
  if ("previous" in request && request.previous === true) return undefined; // it is overwritten
  switch (request.op) {
    case "delete":
      return { found: true }; // otherwise it would not have written anything
    case "increment":
      return { value, applied: true, ...lifetimeOf({ expiresAt }, time) };
    case "append":
      return { bytes: value === null ? 0 : valueBytes(value) };
    case "put":
    case "expire":
      return {};
  }
}

function put(current: Current, request: RequestOf<"put">, { time }: UpdateContext): Change {
  const error = unmetCondition(current, request);
  if (error) return { type: "refuse", error };
  const expiresAt = request.keepTtl === true ? current.expiresAt : expiryOf(request, time);
  return { type: "write", content: { value: request.value, expiresAt }, ...previousOf(current, request) };
}

function remove(current: Current, request: RequestOf<"delete">): Change {
  const error = unmetCondition(current, request);
  if (error) return { type: "refuse", error };
  if (current.value === null) return { type: "refuse", error: absent(request.key) };
  const { answer } = previousOf(current, request);
  return { type: "write", content: { value: null, expiresAt: 0 }, answer: { found: true, ...answer } };
}

function expire(current: Current, request: RequestOf<"expire">, { time }: UpdateContext): Change {
  if (current.value === null) return { type: "refuse", error: absent(request.key) };
  const { ttlMs, expiresAt: at } = request;
  const expiresAt = ttlMs === null ? 0 : expiryOf({ ttlMs: ttlMs ?? 0, expiresAt: at ?? 0 }, time);
  return { type: "write", content: { value: current.value, expiresAt }, ...previousOf(current, request) };
}

const INTEGER = /^(?:0|-?[1-9]\d{0,18})$/;
const INTEGER_MIN = -(2n ** 63n);
const INTEGER_MAX = 2n ** 63n - 1n;

function increment(current: Current, request: RequestOf<"increment">, { time }: UpdateContext): Change {
  const isNew = current.value === null;
  const text = isNew ? "0" : textOf(current.value);
  if (text === undefined || !INTEGER.test(text) || !fits(BigInt(text)))
    return refuse("NOT_A_NUMBER", `"${request.key}" is not a 64-bit integer, so it cannot be incremented`);
  const sum = BigInt(text) + BigInt(request.by ?? "1");
  if (!fits(sum))
    return refuse("NOT_A_NUMBER", `"${request.key}" would leave the range of 64-bit integers`, { reason: "overflow" });
  const { max = sum, min = sum } = request;
  if (sum > BigInt(max) || sum < BigInt(min))
    return { type: "keep", answer: { value: text, applied: false, ...lifetimeOf(current, time) } };
  const value = sum.toString();
  const expiresAt = isNew ? expiryOf({ ttlMs: request.ttlMs ?? 0 }, time) : current.expiresAt;
  const answer = { value, applied: true, ...lifetimeOf({ expiresAt }, time) };
  return { type: "write", content: { value, expiresAt }, answer };
}

function append(current: Current, { value }: RequestOf<"append">, { valueBytesMax }: UpdateContext): Change {
  const whole = current.value === null ? value : concatValues(current.value, value);
  const bytes = valueBytes(whole);
  if (bytes > valueBytesMax)
    return refuse("TOO_LARGE", `the value would have ${bytes} bytes, and the limit is ${valueBytesMax}`);
  return { type: "write", content: { value: whole, expiresAt: current.expiresAt }, answer: { bytes } };
}

export function isExpired({ expiresAt }: Pick<Content, "expiresAt">, time: number): boolean {
  return expiresAt !== 0 && expiresAt <= time;
}

/** When a value expires that is written now. 0: never. */
export function expiryOf(
  { ttlMs = 0, expiresAt = 0 }: { readonly ttlMs?: number; readonly expiresAt?: number },
  time: number,
): number {
  if (expiresAt !== 0 || ttlMs === 0) return expiresAt;
  return Math.ceil(time) + ttlMs;
}

export interface Lifetime {
  readonly expiresAt: number;
  readonly ttlMs: number;
}

/** Undefined for a value that never expires. Rounds like `expiryOf`, so the TTL never grows. */
export function lifetimeOf({ expiresAt }: Pick<Content, "expiresAt">, time: number): Lifetime | undefined {
  return expiresAt === 0 ? undefined : { expiresAt, ttlMs: Math.max(1, expiresAt - Math.ceil(time)) };
}

type Conditional = Omit<RequestOf<"put">, "id"> | Omit<RequestOf<"delete">, "id">;

/** For each condition, what it expects of the key. Undefined if it holds. */
const UNMET: Readonly<Record<Condition, (current: Current, request: Conditional) => string | undefined>> = {
  ifVersion: ({ value, version }, { ifVersion }) =>
    value !== null && format(version) === ifVersion ? undefined : `be at version ${ifVersion}`,
  ifValue: ({ value }, { ifValue }) =>
    value !== null && value !== OMITTED && sameValue(value, ifValue as WireValue) ? undefined : "have the given value",
  ifAbsent: ({ value }) => (value === null ? undefined : "be absent"),
  ifPresent: ({ value }) => (value === null ? "have a value" : undefined),
};

/** The error, if the condition of the request does not hold. */
export function unmetCondition(current: Current, request: Conditional): KvError | undefined {
  const condition = conditionOf(request.op, request);
  const wanted = condition && UNMET[condition](current, request);
  if (wanted === undefined) return undefined;
  const { value, version } = current;
  const found = value === null ? "the key is absent" : `the current version is ${format(version)}`;
  const details = value === null ? {} : { version: format(version) };
  return new KvError("CONDITION_FAILED", `expected "${request.key}" to ${wanted}, but ${found}`, details);
}

/** The previous value, if the request asks for it. */
function previousOf(
  { value }: Current,
  { previous, report }: { readonly previous?: boolean | undefined; readonly report?: boolean | undefined },
): { readonly answer?: { readonly previous?: WireValue | null; readonly found?: boolean } } {
  if (!previous && !report) return {};
  return { answer: { ...(previous && { previous: value }), ...(report && { found: value !== null }) } };
}

function fits(integer: bigint): boolean {
  return integer >= INTEGER_MIN && integer <= INTEGER_MAX;
}

function absent(key: string): KvError {
  return new KvError("NOT_FOUND", `no value under "${key}"`);
}

function refuse(code: "NOT_A_NUMBER" | "TOO_LARGE", message: string, details?: KvError["details"]): Change {
  return { type: "refuse", error: new KvError(code, `${message}; nothing was changed`, details) };
}
