// MULTI, EXEC and WATCH. EXEC runs the queued commands as one optimistic transaction.
//
// Beyond the limits of the cluster's transactions, it is refused, and changes nothing.
import type { Args } from "../arguments.ts";
import { ALL } from "./data-command.ts";
import { failedRead, firstFatal, inBatches, OK } from "../replies.ts";
import { detached, NULL_ARRAY, RedisError, type Reply } from "../resp.ts";
import { type Command, type RedisSession, type Request, run } from "../session.ts";
import type { Queued } from "../multi-queue.ts";
import { adviseIfTooLarge, runOptimistically, type RedisTransaction } from "../keyspace/optimistic.ts";
import type { Stage } from "../pubsub/publisher.ts";

const SPLIT = "Split the MULTI, or use a pipeline without MULTI";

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
    try {
      return await session.publisher.afterCommit((stage) => runAtomically(queued, session, stage));
    } catch (error) {
      return adviseIfTooLarge(error, SPLIT);
    }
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
