// Commands that wait for new items, such as BRPOP. Within EXEC and in scripts, they wait for
// nothing.
import { setTimeout as sleep } from "node:timers/promises";
import type { Entry } from "../../../shared/client/client.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import type { Words } from "../arguments.ts";
import { type DataCommand, FIRST_TWO, keysIn } from "../keyspace/working-set.ts";
import { RedisError, type Reply } from "../resp.ts";
import type { Store } from "../store.ts";

const PAUSE_MS = 50;

/** @param run Gets all arguments but the last one, which says how long the client waits. */
export function waiting(arity: number, waits: "any" | "first", run: DataCommand["run"]): DataCommand {
  const keys = waits === "any" ? ([1, -2, 1] as const) : FIRST_TWO;
  return { arity, keys, waits, writes: true, run: (words, draft) => waitMsOf(words) && run(words.slice(0, -1), draft) };
}

/** Pops from the first key that has something. */
export function popAny(pop: DataCommand["run"]): DataCommand["run"] {
  return (keys, draft) => {
    for (const key of keys) {
      const popped = [pop([key], draft)].flat() as readonly Reply[];
      if ((popped[0] ?? null) !== null) return [key, ...popped];
    }
    return null;
  };
}

/** What clients wait for. */
export type Looks = Map<string, Promise<Entry | null>>;

interface Client {
  readonly port: { readonly kv: Store; readonly looks: Looks };
  readonly hasLeft: () => boolean;
  keysOf(words: Words): string[];
}

/** Tries until there is something, or the time is over, or the client has left. @throws KvError */
export async function wait(
  attempt: () => Reply | Promise<Reply>,
  { keys, waits }: Pick<DataCommand, "keys" | "waits">,
  words: Words,
  client: Client,
): Promise<Reply> {
  let reply = await attempt();
  if (reply !== null) return reply; // also if the arguments are wrong
  const untilMs = monotonicMs() + waitMsOf(words);
  const names = client.keysOf(keysIn(words, keys)).slice(0, waits === "first" ? 1 : undefined);
  while (reply === null && monotonicMs() < untilMs && !client.hasLeft()) {
    const entries = await Promise.all(names.map((name) => lookSoon(name, client.port)));
    if (entries.some((entry) => entry !== null) && !client.hasLeft()) reply = await attempt();
  }
  return reply;
}

/** All clients of a port that wait for a key share a look, and go on in the order of their requests. */
function lookSoon(key: string, { kv, looks }: Client["port"]): Promise<Entry | null> {
  const look = looks.get(key) ?? sleep(PAUSE_MS).then(() => kv.get(key).finally(() => looks.delete(key)));
  looks.set(key, look);
  return look;
}

/** @throws RedisError */
function waitMsOf(words: Words): number {
  const seconds = /^[+-]?(?:\d+\.?\d*|\.\d+)$/.test(words.at(-1) ?? "") ? Number(words.at(-1)) : Number.NaN;
  if (Number.isNaN(seconds)) throw new RedisError("ERR timeout is not a float or out of range");
  if (seconds < 0) throw new RedisError("ERR timeout is negative");
  return seconds * 1_000 || Infinity;
}
