// MULTI, EXEC and WATCH. EXEC runs the queued commands as one optimistic transaction.
//
// If that exceeds the limits of the cluster's transactions, EXEC falls back to running the commands
// non-atomically. With WATCH it fails instead, because the watched keys could change in between.
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_BATCH_KEYS } from "../../../shared/limits.ts";
import type { Reservation } from "../../../shared/net/memory-budget.ts";
import { isTooLarge } from "../../../shared/protocol/atomic.ts";
import type { Args } from "../arguments.ts";
import { ALL, keysIn } from "./data-command.ts";
import { BATCH, failedRead, firstFatal, inBatches, OK, writeFailureOf } from "../replies.ts";
import { detached, NULL_ARRAY, RedisError, type Reply } from "../resp.ts";
import { type Command, type RedisSession, type Request, run } from "../session.ts";
import type { Queued } from "../multi-queue.ts";
import { runOptimistically, type RedisTransaction } from "../keyspace/optimistic.ts";
import { WorkingSet } from "../keyspace/working-set.ts";
import type { Stage } from "../pubsub/publisher.ts";
import { PUBLISH } from "./publish.ts";
import { PUBSUB_COMMANDS } from "./pubsub.ts";

export const TRANSACTION_COMMANDS: Readonly<Record<string, Command>> = {
  multi: { arity: 1, immediate: true, run: (_args, { multi }) => multi.begin() },
  exec: { arity: 1, immediate: true, excludes: () => "all", run: exec },
  discard: { arity: 1, immediate: true, run: discard },
  watch: { arity: -2, keys: ALL, immediate: true, excludes: () => "all", run: watch },
  unwatch: { arity: 1, run: unwatch },
};

async function watch(args: Args, session: RedisSession): Promise<Reply> {
  const { multi, port } = session;
  if (multi.isOpen) throw new RedisError("ERR WATCH inside MULTI is not allowed");
  const versionOf = async (key: string) => [key, (await port.kv.get(key))?.version ?? null] as const;
  return await multi.watch(
    () => [...new Set(session.keysOf(args.map(detached)))],
    (keys) => Promise.all(keys.map(versionOf)).catch(failedRead),
  );
}

function unwatch(_args: Args, session: RedisSession): Reply {
  session.resetMulti();
  return OK;
}

function discard(_args: Args, session: RedisSession): Reply {
  session.endMulti("DISCARD");
  return OK;
}

async function exec(_args: Args, session: RedisSession): Promise<Reply> {
  const queued = session.endMulti("EXEC").end();
  return await session.port.reserve().during(async (reservation) => {
    reservation.add(queued.bytes);
    const { requests, watched } = queued;
    if (watched.size > 0 || mayFit(requests)) {
      try {
        return await session.publisher.afterCommit((stage) => runAtomically(queued, session, stage));
      } catch (error) {
        if (!isTooLarge(error) || watched.size > 0) throw error;
      }
    }
    return await session.publisher.afterCommit((stage) => runAsBatch(requests, session, stage, reservation));
  });
}

async function runAtomically(
  { requests, watched }: Queued<Request>,
  session: RedisSession,
  stage: Stage,
): Promise<Reply> {
  const { selected, target } = session;
  const attempt = async (tx: RedisTransaction): Promise<Reply> => {
    session.selected = selected;
    const replies = await runAll(requests, session, tx);
    stage(tx.workingSet.outbox.messages);
    return replies;
  };
  let replies: Reply = null;
  try {
    replies = await runOptimistically(target, attempt, watched);
    return replies ?? NULL_ARRAY;
  } finally {
    // An aborted transaction also rolls back its SELECT and its messages.
    if (replies === null) {
      session.selected = selected;
      stage([]);
    }
  }
}

/** Its PUBLISH commands are checked first, and take effect last. @throws RedisError, KvError */
async function runAsBatch(
  requests: readonly Request[],
  session: RedisSession,
  stage: Stage,
  reservation: Reservation,
): Promise<Reply> {
  const isPublish = ({ command }: Request): boolean => command === PUBSUB_COMMANDS["publish"];
  const published = new WorkingSet(new Map(), 0);
  for (const { args } of requests.filter(isPublish)) PUBLISH.run(args, published);
  stage(published.outbox.messages);
  const isSequential = requests.some(({ command, args }) => Boolean(command.excludes?.(args)));
  const each = (request: Request): Reply | Promise<Reply> => (isPublish(request) ? 0 : run(request, session));
  const replies = await inBatches(requests, each, { size: isSequential ? 1 : BATCH, reservation });
  const failure = writeFailureOf(replies, requests.length);
  if (failure !== undefined) throw new RedisError(failure.error);
  return replies;
}

/**
 * Errors such as "not an integer" are replies, as in Redis.
 * @throws RedisError on any other error, so that no partial transaction commits
 */
async function runAll(requests: readonly Request[], session: RedisSession, tx: RedisTransaction): Promise<Reply> {
  const replies = await inBatches(requests, (request) => run(request, session, tx), {
    size: 1,
    reservation: tx.reservation,
  });
  const failure = firstFatal(replies);
  if (failure === undefined) return replies;
  throw new RedisError(`EXECABORT Transaction discarded because of: ${failure.error}`);
}

/** An estimate that spares a bulk load a futile attempt. A script may only read its keys. */
function mayFit(requests: readonly Request[]): boolean {
  const writes = requests.filter(({ command }) => command.writes === true && typeof command.keys !== "function");
  return (
    keysOf(writes).size <= ATOMIC_BATCH_KEYS && keysOf(requests).size <= ATOMIC_CHECKED_KEYS_MAX + ATOMIC_BATCH_KEYS
  );
}

function keysOf(requests: readonly Request[]): ReadonlySet<string> {
  return new Set(requests.flatMap(({ command: { keys = [0, 0, 0] }, args }) => keysIn(args, keys)));
}
