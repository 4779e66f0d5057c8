// Validates the arguments of a single-key write, and builds its message.

import type { Level, UpdateName } from "../../protocol/operations.ts";
import {
  checkKey,
  checkOptions,
  type DeleteOptions,
  type ExpireOptions,
  type IncrementOptions,
  NO_OPTIONS,
  type PutOptions,
  wireValue,
} from "../options.ts";
import type { UpdateMessage } from "../connection/wire.ts";

/** The options of all single-key writes. `checkOptions` enforces which method accepts which. */
type UpdateOptions = Omit<PutOptions & DeleteOptions & IncrementOptions, "ttlMs"> & Pick<ExpireOptions, "ttlMs">;

export interface AskedUpdate {
  readonly value?: string | Uint8Array;
  readonly options: UpdateOptions;
  /** What the request needs besides the options, such as `by`. */
  readonly fields?: object;
  /** The result of an increment has to be exact as a number. */
  readonly isNumber?: boolean;
}

interface Defaults {
  readonly level: Level | undefined;
  readonly valueBytesMax: number;
}

/**
 * @param operation The id of the operation.
 * @throws KvError BAD_REQUEST, TOO_LARGE
 */
export function updateMessage(
  op: UpdateName,
  key: string,
  asked: AskedUpdate,
  defaults: Defaults,
  operation: string,
): UpdateMessage {
  const { options } = asked;
  checkKey(key);
  checkOptions(op, options, defaults.level);
  const { consistency = defaults.level, ttlMs } = options;
  return {
    op,
    key,
    value: "value" in asked ? wireValue(asked.value, defaults.valueBytesMax) : undefined,
    ttlMs: ttlMs ?? undefined,
    consistency,
    operation,
    more: op === "put" && options === NO_OPTIONS ? undefined : fieldsOf(op, asked, defaults),
  };
}

/** The request fields that go into `UpdateMessage.more`. Undefined if there are none. */
function fieldsOf(
  op: UpdateName,
  { options, fields, isNumber = false }: AskedUpdate,
  { level, valueBytesMax }: Defaults,
): object | undefined {
  const { consistency = level, timeoutMs: _timeoutMs, signal: _signal, ttlMs, ...rest } = options;
  const { expiresAt, ifValue, max, found = op === "delete" && consistency !== "one", ...others } = rest;
  const all = {
    ...others,
    ...fields,
    ...(found && { found }),
    ...(ttlMs === null && { ttlMs }),
    ...(expiresAt && { expiresAt: expiresAt.getTime() }),
    ...(ifValue !== undefined && { ifValue: wireValue(ifValue, valueBytesMax) }),
    ...(max !== undefined && { max: String(max) }),
    ...(isNumber && numberLimits(max)),
  };
  return Object.values(all).some((value) => value !== undefined) ? all : undefined;
}

/** Bounds that keep the counter a safe integer. The cluster applies no increment beyond them. */
function numberLimits(max: number | bigint = Number.MAX_SAFE_INTEGER): { readonly max: string; readonly min: string } {
  const isHigher = max > Number.MAX_SAFE_INTEGER;
  return { max: String(isHigher ? Number.MAX_SAFE_INTEGER : max), min: String(Number.MIN_SAFE_INTEGER) };
}
