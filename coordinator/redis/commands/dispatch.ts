// All commands that need nothing but their keys, for clients.
//
// A command runs in one step if the cluster can do that (fast-paths.ts). Otherwise it runs on a
// draft of its keys, and what it has changed is written (updates.ts).
import { ATOMIC_KEYS_MAX } from "../../../shared/limits.ts";
import type { Words } from "../arguments.ts";
import { DATA_COMMANDS } from "./table.ts";
import { type DataCommand, FIRST, keysIn } from "../keyspace/working-set.ts";
import { answerOf, BATCH } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { Change, Command } from "../session.ts";
import { SHORTCUTS } from "./fast-paths.ts";
import { Update } from "../keyspace/optimistic.ts";

export const CLIENT_DATA_COMMANDS: Readonly<Record<string, Command>> = Object.fromEntries(
  Object.entries(DATA_COMMANDS).map(([name, command]) => [name, forClients(name, command)]),
);

/** If a key cannot be read, the whole update fails. All other errors are replies. */
export async function changeAll(changes: readonly Change[], update: Update): Promise<readonly Reply[]> {
  const replies: Reply[] = [];
  for (const change of changes) replies.push(await answerOf(() => change(update)));
  return replies;
}

function forClients(name: string, command: DataCommand): Command {
  const { writes = false, waits, keys = FIRST } = command;
  const shortcut = Object.hasOwn(SHORTCUTS, name) ? SHORTCUTS[name] : undefined;
  const hasShortcut = (words: Words): boolean => shortcut !== undefined && shortcut.fits?.(words) !== false;
  return {
    ...command,
    keys,
    blocks: (words) =>
      waits || (hasShortcut(words) && words.length > BATCH) ? "all" : writes && !hasShortcut(words) && "keys",
    run: (words, session, update) => {
      const { database, port, level, target } = session;
      if (update === undefined && shortcut !== undefined && hasShortcut(words)) return shortcut.run(words, session);
      const names = session.keysOf(keysIn(words, keys));
      if (names.length > ATOMIC_KEYS_MAX)
        throw new RedisError(`TOO_LARGE this command takes at most ${ATOMIC_KEYS_MAX} keys here; nothing was done`);
      const run: Change = async (each) => await each.run(command, words, database);
      if (update !== undefined || writes) return port.changes.join(run, names, target, update);
      return run(new Update({ kv: port.kv, consistency: level }));
    },
  };
}
