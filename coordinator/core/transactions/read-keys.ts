// Reads the keys that a transaction validates. It keeps no long value that the outcome does not
// depend on: the checks of one transaction could otherwise hold 1,000 large values.
import { all, type Coroutine, run, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import { valueWeight, type WireValue } from "../../../shared/model/record.ts";
import { sameValue } from "../../../shared/model/value.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import { OMITTED } from "../sequencer/apply-update.ts";
import type { AtomicOperation } from "../sequencer/operation.ts";
import type { Waits } from "../sequencer/waits.ts";
import type { LockedKey } from "./locked-key.ts";

/** Admission control counts a transaction as one operation, so it must not flood the nodes. */
const CONCURRENT_READS_MAX = 128;
/** No counter is longer, as text or as base64. */
const COUNTER_WEIGHT_MAX = 64;

/** What a quorum agrees on for each key. A long value is `OMITTED`, unless an `ifValue` has it. */
export function readAll(
  keys: readonly LockedKey[],
  waits: Waits,
  operation: AtomicOperation,
): Coroutine<Map<string, ReadResult> | KvError> {
  const expected = expectedValues(operation);
  // T10: only the whole record has the id of the operation that wrote it.
  const searched = new Set(operation.earliest ? operation.changes.map(({ key }) => key) : []);
  return readEach(keys, (one) => read(one, waits, expected.get(one.key) ?? [], searched.has(one.key)));
}

/** Stops at the first error. */
export function* readEach(
  keys: readonly LockedKey[],
  readOne: (key: LockedKey) => Coroutine<ReadResult | KvError>,
): Coroutine<Map<string, ReadResult> | KvError> {
  const found = new Map<string, ReadResult>();
  for (let start = 0; start < keys.length; start += CONCURRENT_READS_MAX) {
    const batch = keys.slice(start, start + CONCURRENT_READS_MAX);
    const results = yield* wait(all(batch.map((one) => run(readOne(one)))));
    for (const [index, { key }] of batch.entries()) {
      const result = results[index] as ReadResult | KvError;
      if (result instanceof KvError) return result;
      found.set(key, result);
    }
  }
  return found;
}

/** E3, E4: an expired value is absent, once a quorum has its tombstone. Updates `found`. */
export function* deleteExpired(
  expired: readonly LockedKey[],
  found: Map<string, ReadResult>,
): Coroutine<KvError | undefined> {
  const deleted = yield* wait(all(expired.map((key) => run(key.deleteExpired()))));
  for (const { key } of expired) found.set(key, { status: "ok", version: [0, 0], value: null, expiresAt: 0 });
  return deleted.find((result) => result instanceof KvError);
}

function* read(
  key: LockedKey,
  waits: Waits,
  expected: readonly WireValue[],
  isSearched: boolean,
): Coroutine<ReadResult | KvError> {
  const found = yield* key.quorumRead(waits, isSearched || expected.length > 0);
  if (found instanceof KvError || valueWeight(found.value) <= COUNTER_WEIGHT_MAX) return found;
  return { ...found, value: expected.find((value) => sameValue(value, found.value as WireValue)) ?? OMITTED };
}

/** The `ifValue` conditions of each key. */
function expectedValues({ changes }: AtomicOperation): ReadonlyMap<string, readonly WireValue[]> {
  const expected = new Map<string, WireValue[]>();
  for (const change of changes) {
    if (change.op === "increment" || change.op === "add" || change.ifValue === undefined) continue;
    expected.set(change.key, [...(expected.get(change.key) ?? []), change.ifValue]);
  }
  return expected;
}
