// EVAL, EVALSHA and SCRIPT.
//
// A script is one atomic change. It runs in another thread (thread.ts), on what its keys have.
// If it needs a key that was not read, it runs again with that key. Scripts that wait for the same
// keys share one write. Loaded scripts are in the cluster, so all ports know them.
import { integerOf, type Words } from "../arguments.ts";
import { keyIn } from "../keyspace/databases.ts";
import { countedKeys } from "../keyspace/working-set.ts";
import { LUA } from "./thread.ts";
import type { ScriptCall } from "./worker.ts";
import { OK } from "../replies.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { ScriptTexts } from "./script-cache.ts";
import type { Command, RedisSession } from "../session.ts";
import { withSubcommands } from "../commands/subcommands.ts";
import type { Update } from "../keyspace/optimistic.ts";

export const SCRIPT_COMMANDS: Readonly<Record<string, Command>> = {
  script: { arity: -2, blocks: () => "all", run: (words, session) => script(words, session) },
  eval: evaluate({ bySha: false, isReadOnly: false }),
  evalsha: evaluate({ bySha: true, isReadOnly: false }),
  eval_ro: evaluate({ bySha: false, isReadOnly: true }),
  evalsha_ro: evaluate({ bySha: true, isReadOnly: true }),
};

const script = withSubcommands("script", {
  load: { arity: 3, help: "<script> - lets all ports run a script with EVALSHA.", run: load },
  exists: { arity: -3, help: "<sha1> ... - whether EVALSHA knows these scripts.", run: exists },
  flush: { arity: -2, help: "[ASYNC|SYNC] - accepted, without effect.", run: () => OK },
  kill: { arity: 2, help: "- not needed, because no script runs for long.", run: () => NOT_BUSY },
});

async function load([text = ""]: Words, session: RedisSession): Promise<Reply> {
  if (!session.mayWrite) throw new RedisError("NOPERM this token may only read, and SCRIPT LOAD writes");
  return await session.port.scriptTexts.load(text);
}

async function exists(words: Words, { port }: RedisSession): Promise<Reply> {
  const texts = await Promise.all(words.map((sha) => port.scriptTexts.textOf(sha.toLowerCase())));
  return texts.map((text) => (text === undefined ? 0 : 1));
}

const NOT_BUSY = { error: "NOTBUSY No scripts in execution right now." };

/** More than any library sends. */
const KEYS_MAX = 1_000;

/** `number key … argument …`. @throws RedisError */
function keysOf([number, ...words]: Words): Words {
  const count = Number(integerOf(number));
  if (count > words.length) throw new RedisError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new RedisError("ERR Number of keys can't be negative");
  if (count > KEYS_MAX) throw new RedisError(`NOPERM a script takes at most ${KEYS_MAX} keys here; nothing was done`);
  return words.slice(0, count);
}

function evaluate({ bySha, isReadOnly }: { readonly bySha: boolean; readonly isReadOnly: boolean }): Command {
  return {
    arity: -3,
    keys: countedKeys(1),
    writes: !isReadOnly,
    // Without keys, nobody knows what a script changes.
    blocks: ([, count]) => (/^[1-9]\d*$/.test(count ?? "") ? "keys" : "all"),
    run: ([script = "", ...words], session, update) => {
      const { database, port, target } = session;
      const sha = bySha ? script.toLowerCase() : port.scriptTexts.remember(script);
      const keys = keysOf(words);
      const args = words.slice(keys.length + 1);
      const call = { sha, keys, args, isReadOnly, database, database0For: port.database0For };
      return port.scripts.join(call, session.keysOf(keys), target, update);
    },
  };
}

/** Runs scripts with the same keys one after the other. */
export async function runScripts(
  calls: readonly ScriptCall[],
  update: Update,
  texts: ScriptTexts,
): Promise<readonly Reply[]> {
  const scripts = await Promise.all(calls.map(async (call) => ({ ...call, text: await texts.textOf(call.sha) })));
  await update.load(scripts.flatMap(({ keys, database }) => keys.map((key) => keyIn(database, key))));
  for (;;) {
    const answer = await LUA.run({ scripts, items: update.draft.items });
    if (answer.unread.size === 0) {
      update.draft.add(answer);
      return answer.replies;
    }
    await update.load([...answer.unread]);
  }
}
