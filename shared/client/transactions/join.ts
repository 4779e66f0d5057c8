// `kv.transaction(work, { tx })`: checks that a function may become part of another transaction.
import { badRequest } from "../../errors.ts";
import { isObject } from "../../json.ts";
import { CLIENT_INTERNALS } from "../requests/client-internals.ts";
import { type CommitOptions, kindOf } from "../values/options.ts";
import { Atomic } from "./atomic.ts";
import { Transaction, type Work } from "./transaction.ts";

/** @throws KvError BAD_REQUEST */
export function joinTransaction<Result>(
  client: object,
  tx: Transaction,
  work: Work<Result>,
  { timeoutMs, signal }: CommitOptions,
): Promise<Result> {
  const atomic = isObject(tx) ? Transaction.atomicOf(tx) : undefined;
  if (!atomic)
    throw badRequest(`tx must come from kv.transaction or kv.watchQuery, or be undefined, not ${kindOf(tx)}`);
  const [own, other] = [client, Atomic.clientOf(atomic)].map((one) => one && CLIENT_INTERNALS.get(one));
  const advice = "join it on the client that has begun it";
  if (own?.finder !== other?.finder) throw badRequest(`tx belongs to another client: ${advice}`);
  if (own?.prefix !== other?.prefix) throw badRequest(`tx has another prefix: ${advice}`);
  if ((timeoutMs ?? signal) !== undefined)
    throw badRequest("a transaction with tx has the timeoutMs and the signal of the outer one: pass them there");
  return Transaction.join(tx, work);
}
