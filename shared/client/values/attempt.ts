// Turns expected conflicts, such as an e-mail address that is already taken, into return values:
//
//   const { ok } = await attempt(kv.put("email:ann@example.org", "user:7", { ifAbsent: true }));

import { type ErrorCode, KvError } from "../../errors.ts";

/** The result of `attempt`: `value` if `ok` is true, otherwise `error`. */
export type Attempt<Value> =
  | { readonly ok: true; readonly value: Value; readonly error?: undefined }
  | { readonly ok: false; readonly value?: undefined; readonly error: KvError };

/** The errors that only mean that another client was there first. */
const EXPECTED: ReadonlySet<ErrorCode> = new Set(["CONDITION_FAILED", "OUT_OF_BOUNDS", "LOCKED"]);

/**
 * Awaits an operation, and returns a failed condition or bound, or a held lock, as
 * `{ ok: false, error }`. All other errors are thrown.
 * @throws KvError as the operation does, except CONDITION_FAILED, OUT_OF_BOUNDS and LOCKED
 * @example
 * const { ok } = await attempt(kv.put("email:ann@example.org", "user:7", { ifAbsent: true }));
 * const { error } = await attempt(kv.atomic().check("a", null).put("b", "1").commit());
 * const { value: lock } = await attempt(kv.lock("nightly-report"));
 */
export async function attempt<Value>(operation: Promise<Value>): Promise<Attempt<Value>> {
  try {
    return { ok: true, value: await operation };
  } catch (error) {
    if (error instanceof KvError && EXPECTED.has(error.code)) return { ok: false, error };
    throw error;
  }
}
