// Routes a client's data command to one of three paths: a native operation of the cluster
// (fast-paths.ts), a plain read into a working set, or a batched optimistic transaction
// (keyspace/write-batcher.ts).
import { ATOMIC_CHECKED_KEYS_MAX } from "../../../shared/limits.ts";
import type { Args } from "../arguments.ts";
import { block } from "./blocking.ts";
import { DATA_COMMANDS } from "./table.ts";
import { type DataCommand, FIRST, keysIn } from "./data-command.ts";
import { checkBlockingPop } from "../job-queues.ts";
import type { Exclusion } from "../key-locks.ts";
import { catchErrors } from "../replies.ts";
import { detached, RedisError, type Reply } from "../resp.ts";
import type { Change, Command, RedisSession } from "../session.ts";
import { FAST_PATHS } from "./fast-paths.ts";
import { RedisTransaction } from "../keyspace/optimistic.ts";

export const CLIENT_DATA_COMMANDS: Readonly<Record<string, Command>> = Object.fromEntries(
  Object.entries(DATA_COMMANDS).map(([name, command]) => [name, forClients(name, command)]),
);

/** A failed read aborts the whole transaction. All other errors become replies. */
export async function applyAll(changes: readonly Change[], tx: RedisTransaction): Promise<readonly Reply[]> {
  const replies: Reply[] = [];
  for (const change of changes) replies.push(await catchErrors(() => change(tx)));
  return replies;
}

function forClients(name: string, command: DataCommand): Command {
  const { writes = false, blocksOn, keys = FIRST } = command;
  const fastPath = Object.hasOwn(FAST_PATHS, name) ? FAST_PATHS[name] : undefined;
  const hasFastPath = (args: Args): boolean => fastPath !== undefined && fastPath.supports?.(args) !== false;
  const excludes = (args: Args): Exclusion | false => {
    if (blocksOn) return "all";
    if (hasFastPath(args)) return args.length > 1 && (fastPath?.excludes ?? false);
    return writes ? "other batches" : keys !== FIRST && "writes";
  };
  const namesOf = (args: Args, session: RedisSession): string[] => {
    const names = session.keysOf(keysIn(args, keys));
    if (names.length <= ATOMIC_CHECKED_KEYS_MAX) return names;
    throw new RedisError(
      `TOO_LARGE this command takes at most ${ATOMIC_CHECKED_KEYS_MAX} keys here; nothing was done. Split it`,
    );
  };
  const changeOf =
    (args: Args, { database }: RedisSession): Change =>
    async (tx) =>
      await tx.run(command, writes ? args.map(detached) : args, database); // a kept collection may get them
  const runBlocking: Command["run"] | undefined =
    blocksOn &&
    ((args, session) => {
      checkBlockingPop(session.port);
      const names = namesOf(args, session);
      const sources = blocksOn.keys === "first" ? names.slice(0, 1) : names;
      const attempt = (some: Args): Change => changeOf(some, session);
      return block({ name, args, keys: names, sources, type: blocksOn.type, attempt }, session);
    });
  return {
    ...command,
    keys,
    excludes,
    ...(runBlocking && { runBlocking }),
    run: (args, session, tx) => {
      if (tx === undefined && fastPath !== undefined && hasFastPath(args)) return fastPath.run(args, session);
      const { port, level, target } = session;
      const [run, names] = [changeOf(args, session), namesOf(args, session)];
      if (tx !== undefined || writes) return port.changes.submit(run, names, target, tx);
      return port.reserve().during((reservation) => {
        const reader = new RedisTransaction({ ...target, consistency: level }, reservation);
        return names.length === 1 || level === "one" ? run(reader) : reader.runOnOneState(run);
      });
    },
  };
}
