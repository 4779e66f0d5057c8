// The answers that today's build gives differently from PREVIOUS_RELEASE, on purpose.
// A new release empties `INTENDED`.

export interface Intended {
  readonly reason: string;
  /** Names, as a failed comparison prints them. */
  readonly answers: readonly string[];
}

export const INTENDED: readonly Intended[] = [
  {
    reason: "a transaction whose function has committed does not report that it has failed",
    answers: ["transaction that commits itself"],
  },
  { reason: "tx.get does not refuse a key that was put", answers: ["transaction that reads its own write"] },
  { reason: "up --detach --json prints JSON", answers: ["runtime up"] },
  { reason: "records has imported this key, and the release lacks it", answers: ["shell del people::record:2"] },
  {
    reason: "count needs no index, and list has the option startsWith",
    answers: ["collection.count without an index", "collection.list with startsWith = undefined"],
  },
  { reason: "update has the option ignoreUndefined", answers: ["collection.update with ignoreUndefined"] },
  {
    reason: "a patch is applied or refused, and never ignored",
    answers: ["of a Map", "that deletes a field", "of a patch = invalid Date"].map((it) => `collection.update ${it}`),
  },
  {
    reason: "a bound of another type is converted or refused, because it would select all records or none",
    answers: [
      ...["number as text", "non-ASCII text", "true"].flatMap((odd) => [`from = ${odd}`, `to = ${odd}`]),
      "to = empty text",
    ].map((bound) => `collection.list with ${bound}`),
  },
];

/** The calls that write, by their owner. */
const WRITERS = {
  KvClient:
    "put, putJson, delete, expire, increment, append, atomic, putMany, deleteMany, transaction, lock, lock with waitMs",
  Lock: "release",
  KeyvStore: "set, delete, clear",
  SessionStore: "set, touch, regenerate, destroy, clear",
  RateLimitStore: "increment, decrement, resetKey, resetAll",
  driver: "setItem, removeItem, clear",
  Queue: "add, addJob",
};

/** Each row adds one round trip to the lowest count of NETWORK_RELEASES. */
export const EXTRA_ROUND_TRIPS: readonly Intended[] = [
  {
    reason: "After a miss, a query tries other spellings of its values.",
    answers: [
      "find that misses",
      "find in the wrong case",
      "list in the wrong case",
      "count in the wrong case",
    ].flatMap((call) => [`Collection.${call}`, `Collection.${call} after a pause`]),
  },
  ...["scans for a sample of records", "reads that sample"].map((step) => ({
    reason: `To notice a changed schema, prepare ${step}.`,
    answers: ["Collection.prepare", "Collection.prepare after a pause"],
  })),
  {
    reason: "A write after a silence waits for a ping, so that its outcome stays known in a failover (C8).",
    answers: Object.entries(WRITERS).flatMap(([owner, calls]) =>
      calls.split(", ").map((call) => `${owner}.${call} after a pause`),
    ),
  },
  {
    reason: "A caller asks the leader whether it is the first in the lock's queue (U5).",
    answers: ["KvClient.lock", "KvClient.lock with waitMs"].flatMap((call) => [call, `${call} after a pause`]),
  },
];
