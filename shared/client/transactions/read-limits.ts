// The errors of a function that reads too much. A live query has the limits of a transaction, but
// changes nothing, and cannot be split into several.
import { KvError } from "../../errors.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_RANGE_KEYS_MAX } from "../../limits.ts";

export type Reader = "transaction" | "watchQuery";

export function tooManyGets(reader: Reader): KvError {
  if (reader === "watchQuery")
    return ofLiveQuery("BAD_REQUEST", `reads too many keys or records, over ${ATOMIC_CHECKED_KEYS_MAX}`);
  const limit = `a transaction can check at most ${ATOMIC_CHECKED_KEYS_MAX} keys, and this one reads more`;
  return new KvError("BAD_REQUEST", `${limit}; nothing was changed: work through them in several transactions`);
}

export function tooManyChecks(reader: Reader): KvError {
  const counted = "counting each page and what a filter rejects";
  return tooLarge(reader, `reads at most ${ATOMIC_CHECKED_KEYS_MAX} keys or records, ${counted}`);
}

export function tooManyListed(reader: Reader): KvError {
  return tooLarge(reader, `scans, lists or counts at most ${ATOMIC_RANGE_KEYS_MAX} keys`);
}

function tooLarge(reader: Reader, limit: string): KvError {
  if (reader === "watchQuery") return ofLiveQuery("TOO_LARGE", limit);
  const advice = "narrow the range, keep a counter, or work through it in several transactions";
  return new KvError("TOO_LARGE", `a transaction ${limit}; nothing was changed: ${advice}`);
}

function ofLiveQuery(code: "BAD_REQUEST" | "TOO_LARGE", problem: string): KvError {
  return new KvError(code, `the function of watchQuery ${problem}: show a smaller page, or keep a counter`);
}
