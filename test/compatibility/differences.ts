// The answers that today's build gives differently from PREVIOUS_RELEASE, on purpose.
// A new release empties `INTENDED`.

export interface Intended {
  readonly reason: string;
  /** Names, as a failed comparison prints them. */
  readonly answers: readonly string[];
}

export const INTENDED: readonly Intended[] = [
  { reason: "The option everyMs is new.", answers: ["watchQuery with everyMs"] },
  {
    reason: "JavaScript that throws is compiled and runs again, as in 0.9.0, because some modules only load that way.",
    answers: ["the runs of a schema module that throws"],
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

/**
 * The methods that take `ifVersion: null` since 0.10.0. A wrapper of 0.9.0 passes their options on
 * as `PutOptions`, which has no null, and one of 0.10.0 is given null. Only `any` would allow both,
 * and with it every call could pass an entry for its version. Overloads do not help: a wrapper gets
 * the union of their parameters, and `Parameters` those of the last one.
 */
const TAKE_NULL = [
  ...["put", "putJson", "putMany", "delete", "deleteMany"].map((method) => `KvClient.${method}`),
  ...["Atomic", "Transaction"].flatMap((owner) => [`${owner}.put`, `${owner}.putJson`]),
];

/** By release, the forms of cluster/releases/type-forms.ts that today's types refuse. */
export const BROKEN_TYPE_FORMS: Readonly<Record<string, readonly string[]>> = {
  c56ad686: TAKE_NULL.flatMap((method) => [
    `a wrapper of ${method} reads options`,
    `the Parameters of ${method} give options`,
  ]),
};
