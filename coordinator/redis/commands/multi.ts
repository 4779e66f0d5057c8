// MULTI, EXEC and WATCH. All changes are made at one moment, or none.
//
// What is larger than a transaction of the cluster may be runs as a batch, one command after the
// other. So does everything while the leader is older and knows no transactions. With WATCH it is
// refused, because the keys could change in between.
import { ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import type { Words } from "../arguments.ts";
import { ALL, keysIn } from "../keyspace/working-set.ts";
import { BATCH, firstRefusal, inBatches, OK, refusalOf } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import { type Command, type RedisSession, type Request, run } from "../session.ts";
import { needsBatch } from "./fast-paths.ts";
import { Transaction } from "../multi-queue.ts";
import { atOnce, type Update } from "../keyspace/optimistic.ts";

export const TRANSACTION_COMMANDS: Readonly<Record<string, Command>> = {
  multi: { arity: 1, immediate: true, run: (_words, { transaction }) => transaction.begin() },
  exec: { arity: 1, immediate: true, blocks: () => "all", run: exec },
  discard: { arity: 1, immediate: true, run: (_words, session) => session.endTransaction("DISCARD") && OK },
  watch: { arity: -2, keys: ALL, immediate: true, blocks: () => "all", run: watch },
  unwatch: { arity: 1, run: unwatch },
};

async function watch(words: Words, session: RedisSession): Promise<Reply> {
  const { transaction, port } = session;
  if (transaction.isOpen) throw new RedisError("ERR WATCH inside MULTI is not allowed");
  return await transaction.watch(async () => {
    const versionOf = async (key: string) => [key, (await port.kv.get(key))?.version ?? null] as const;
    return new Map(await Promise.all(session.keysOf(words).map(versionOf)));
  });
}

function unwatch(_words: Words, session: RedisSession): Reply {
  session.transaction = new Transaction();
  return OK;
}

async function exec(_words: Words, session: RedisSession): Promise<Reply> {
  const { requests, watched } = session.endTransaction("EXEC").end();
  if (keysOf(requests).size + watched.size <= ATOMIC_KEYS_MAX) {
    const { selected, target } = session;
    let replies: Reply = null;
    const attempt = async (update: Update): Promise<Reply> => {
      session.selected = selected;
      return await runAll(requests, session, update);
    };
    try {
      return (replies = await atOnce(target, attempt, watched));
    } catch (error) {
      if (!needsBatch(error) || watched.size > 0) throw error;
    } finally {
      // If nothing comes of it, the client has the same database as before.
      if (replies === null) session.selected = selected;
    }
  } else if (watched.size > 0)
    throw new RedisError(`TOO_LARGE with WATCH, a transaction can have ${ATOMIC_KEYS_MAX} keys; nothing was done`);
  const inSteps = requests.some(({ command, words }) => Boolean(command.blocks?.(words)));
  const replies = await inBatches(requests, (request) => run(request, session), inSteps ? 1 : BATCH);
  return refusalOf(replies, requests.length) ?? replies;
}

/**
 * Errors such as "not an integer" are replies, as in Redis.
 * @throws RedisError after any other one, because half of a transaction must not happen
 */
async function runAll(requests: readonly Request[], session: RedisSession, update: Update): Promise<Reply> {
  const replies = await inBatches(requests, (request) => run(request, session, update), 1);
  const refusal = firstRefusal(replies);
  if (refusal === undefined) return replies;
  throw new RedisError(`EXECABORT Transaction discarded because of: ${refusal.error}`);
}

function keysOf(requests: readonly Request[]): ReadonlySet<string> {
  return new Set(requests.flatMap(({ command: { keys = [0, 0, 0] }, words }) => keysIn(words, keys)));
}
