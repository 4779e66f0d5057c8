// Refuses a call without `tx` in the function of a transaction or live query. Such a write would
// commit by itself in every run, and such a read would be neither validated nor followed.
//
// The tables have each public call, and what to write instead.
import { badRequest } from "../../errors.ts";
import { currentRuns } from "./function-run.ts";

const IN_LOOP = "make the call in the loop over the results";
const BEFORE_OR_AFTER = "make the call before or after the transaction";
const IN_PARTITION = "which needs a partition key, as in cart:ann~";
const ITERATE = "use iterate(index, where, { tx })";

const READS = {
  "kv.get": "use tx.get(key)",
  "kv.getMany": "use Promise.all(keys.map((key) => tx.get(key)))",
  "kv.scan": `use tx.scan({ prefix }), ${IN_PARTITION}`,
  "kv.scanPage": `use tx.scan({ prefix, limit }), ${IN_PARTITION}`,
  "kv.count": `count the keys of tx.scan({ prefix }), ${IN_PARTITION}`,
  "kv.transaction": "use kv.transaction(work, { tx })",
  "stream.read": "read the stream outside of the function",
  get: "use get(id, { tx })",
  getMany: "use getMany(ids, { tx })",
  find: "use find(index, where, { tx })",
  list: "use list(index, where, { tx })",
  iterate: ITERATE,
  count: "use count(index, where, { tx })",
  all: ITERATE,
  tenants: "list the tenants outside of the function",
  check: "check the collection outside of the function",
} as const;

const WRITES = {
  "kv.put": "use tx.put(key, value, options)",
  "kv.putJson": "use tx.putJson(key, value, options)",
  "kv.putMany": "use tx.put(key, value, options) for each key",
  "kv.append": "use tx.get(key) and tx.put(key, value, { keepTtl: true })",
  "kv.expire": "use tx.get(key) and tx.put(key, value, { ttlMs })",
  "kv.increment": "use tx.increment(key, by, options)",
  "kv.delete": "use tx.delete(key, options)",
  "kv.deleteMany": "use tx.delete(key) for each key",
  "kv.deletePrefix": `use tx.delete(key) for each key of tx.scan({ prefix }), ${IN_PARTITION}`,
  "kv.atomic": "use tx.get(key) for its checks, and tx.put(key, value) for its changes",
  "stream.add": "use tx.add(stream, value)",
  "stream.delete": BEFORE_OR_AFTER,
  "queue.add": "use addJob(tx, queue, name, data)",
  "queue.addBulk": "use addJob(tx, queue, name, data) for each job",
  "queue.upsertJobScheduler": BEFORE_OR_AFTER,
  "flowProducer.add": BEFORE_OR_AFTER,
  "a change of a queue": "make the call after the commit",
  insert: "use insert(record, { tx })",
  insertMany: "use insert(record, { tx }) for each record",
  put: "use put(record, { tx })",
  update: "use update(id, patch, { tx })",
  upsert: "use upsert(index, where, changes, { tx })",
  delete: "use delete(id, { tx })",
  clear: "use delete(id, { tx }) for each record",
  prune: BEFORE_OR_AFTER,
  rewrite: BEFORE_OR_AFTER,
  repair: BEFORE_OR_AFTER,
} as const;

/** In a transaction, these run outside. A live query refuses them, as its result would go stale. */
const UNFOLLOWED = {
  "kv.watch": "use tx.get(key) or tx.scan({ prefix })",
  "kv.live": "use tx.get(key) or tx.scan({ prefix })",
  "kv.watchQuery": "call its function with the outer tx",
  "a map of kv.live": "use tx.get(key) or tx.scan({ prefix })",
  "a getter of BullMQ": IN_LOOP,
  watch: "use list(index, where, { tx })",
} as const;

const REMEDIES = { ...READS, ...WRITES, ...UNFOLLOWED };
/** `tx` has the prefix of the client that has begun the transaction. */
const WHOLE_KEY = "If the call has a longer prefix than the transaction, add the rest to the key. ";
const ESCAPE =
  "If the call is meant to be separate, or comes from a queue, timer or loader that other requests share, " +
  "wrap it in kv.outside(() => …)";

/** A name without an object is a method of a collection. */
export type PublicCall = keyof typeof REMEDIES;

/**
 * Call it first in each call that has no `tx`.
 * @param connection Of the client that makes the call. Undefined: the runs of every client count.
 * @throws KvError BAD_REQUEST, which also fails the run
 */
export function checkIsOutside(connection: object | undefined, call: PublicCall, collection?: string): void {
  const run = currentRuns()?.find((around) => around.isActiveOn(connection));
  if (!run || (call in UNFOLLOWED && !run.isLiveQuery)) return;
  const name = collection === undefined ? call : `${collection}.${call}`;
  const owner = run.isLiveQuery ? "watchQuery" : "a transaction";
  const remedy = run.isLiveQuery && call in WRITES ? IN_LOOP : REMEDIES[call];
  const hints = (call.startsWith("kv.") && remedy.includes("tx.") ? WHOLE_KEY : "") + ESCAPE;
  const error = badRequest(`the function of ${owner} uses ${name} without its tx: ${remedy}. ${hints}`);
  run.fail(error);
  throw error;
}
