// Validates the arguments of a single-key write, and builds its message.

import { KvError } from "../../errors.ts";
import { conditionOf } from "../../protocol/atomic.ts";
import { isDecimal } from "../../protocol/fields.ts";
import type { Level, UpdateName } from "../../protocol/operations.ts";
import { wireBounds } from "../values/bounds.ts";
import {
  checkKey,
  checkOptions,
  type DeleteOptions,
  type ExpireOptions,
  type IncrementOptions,
  NO_OPTIONS,
  type PutOptions,
  wireValue,
} from "../values/options.ts";
import type { IncrementFields, UpdateMessage } from "../connection/wire.ts";

/** The `min` of a counter that must stay exact as a number. It is sent unasked. */
const SAFE_MIN = String(Number.MIN_SAFE_INTEGER);

/** The options of all single-key writes. `checkOptions` enforces which method accepts which. */
type UpdateOptions = Omit<PutOptions & DeleteOptions & IncrementOptions, "ttlMs"> & Pick<ExpireOptions, "ttlMs">;

export interface AskedUpdate {
  readonly value?: string | Uint8Array;
  readonly options: UpdateOptions;
  /** Of an increment. With a number, the result has to be exact as a number, too. */
  readonly by?: number | bigint;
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
    more: asked.by === undefined ? fieldsOf(op, options, defaults) : incrementFields(asked.by, options),
  };
}

/** The request fields that go into `UpdateMessage.more`. Undefined if there are none. */
function fieldsOf(op: UpdateName, options: UpdateOptions, { level, valueBytesMax }: Defaults): object | undefined {
  if (op === "put" && options === NO_OPTIONS) return undefined;
  const { consistency = level, timeoutMs: _timeoutMs, signal: _signal, ttlMs, ifValue, ...rest } = options;
  const { expiresAt, found = op === "delete" && consistency !== "one", ...others } = rest;
  const condition = conditionOf("put", options);
  const all = {
    ...others,
    ...(condition && { [condition]: options[condition] }), // `others` lacks the getters of a class
    ...(op === "put" && options.ifVersion === null && { ifVersion: undefined, ifAbsent: true }),
    ...(found && { found }),
    ...(ttlMs === null && { ttlMs }),
    ...(expiresAt && { expiresAt: expiresAt.getTime() }),
    ...(ifValue !== undefined && { ifValue: wireValue(ifValue, valueBytesMax) }),
  };
  return Object.values(all).some((value) => value !== undefined) ? all : undefined;
}

const SAFE_MAX = String(Number.MAX_SAFE_INTEGER);

/** With a number, bounds keep the counter a safe integer: no increment beyond them is applied. */
function incrementFields(by: number | bigint, options: UpdateOptions): IncrementFields {
  // The coordinator would refuse the whole line, with the other operations in it.
  if (!isDecimal(String(by))) throw refusal(`by must be a 64-bit integer, not ${by}`);
  if (options.ttlMs === null) throw refusal("ttlMs must be a whole number of ms, not null");
  const bounds = wireBounds(options);
  if (typeof by === "bigint") return { by: String(by), ...bounds };
  const { min, max } = bounds;
  return {
    by: String(by),
    min: min === undefined || Number(min) < Number.MIN_SAFE_INTEGER ? SAFE_MIN : min,
    max: max === undefined || Number(max) > Number.MAX_SAFE_INTEGER ? SAFE_MAX : max,
  };
}

function refusal(text: string): KvError {
  return new KvError("BAD_REQUEST", `${text}; nothing was sent`);
}
