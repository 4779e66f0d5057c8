// Blocking commands such as BRPOP, implemented by polling their keys. As in Redis, they do not
// block within EXEC or in scripts.
//
// A failover disconnects subscribers, and a worker such as Celery's then closes all its connections
// without reading them. So a pop that spans a failover puts its item back, and pauses until such a
// client has noticed.
import { setTimeout as sleep } from "node:timers/promises";
import type { Entry } from "../../../shared/client/client.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { type Args, parseDouble } from "../arguments.ts";
import { type DataCommand, FIRST_TWO, keysIn } from "./data-command.ts";
import { failedRead } from "../replies.ts";
import { doubleText, isFailure, NULL_ARRAY, RedisError, type Reply } from "../resp.ts";
import type { Store } from "../store.ts";

const POLL_MS = 50;
const AFTER_FAILOVER_MS = 1_000;

type Double = Extract<Reply, { readonly double: number }>;

/** @param run Gets all arguments but the last one, which is the timeout. */
export function blocking(arity: number, blocksOn: "any" | "first", run: DataCommand["run"]): DataCommand {
  const keys = blocksOn === "any" ? ([1, -2, 1] as const) : FIRST_TWO;
  return {
    arity,
    keys,
    blocksOn,
    writes: true,
    run: (args, data) => parseTimeoutMs(args) && run(args.slice(0, -1), data),
  };
}

/** Pops from the first key that is not empty. */
export function popAny(pop: DataCommand["run"]): DataCommand["run"] {
  return (keys, data) => {
    for (const key of keys) {
      const popped = [pop([key], data)].flat() as readonly Reply[];
      if ((popped[0] ?? null) !== null) return [key, ...popped];
    }
    return NULL_ARRAY;
  };
}

/** For each pop, the request that undoes it. A move needs none: its item is in the other list. */
const PUT_BACK: Readonly<Record<string, (popped: readonly Reply[]) => readonly Reply[]>> = {
  blpop: (popped) => ["lpush", ...popped],
  brpop: (popped) => ["rpush", ...popped],
  bzpopmin: addAgain,
  bzpopmax: addAgain,
};

function addAgain([key = "", member = "", score = ""]: readonly Reply[]): readonly Reply[] {
  return ["zadd", key, "nx", score, member];
}

/** The next poll of each key that clients are blocked on. */
export type Polls = Map<string, Promise<Entry | null>>;

interface Client {
  readonly port: { readonly kv: Store; readonly polls: Polls; readonly leaderSession: () => unknown };
  readonly isDisconnected: () => boolean;
  execute(request: Args): Reply | Promise<Reply>;
  keysOf(args: Args): string[];
}

/** Retries until there is an item, the timeout ends, or the client disconnects. @throws KvError */
export async function block(
  name: string,
  attempt: () => Reply | Promise<Reply>,
  { keys, blocksOn }: Pick<DataCommand, "keys" | "blocksOn">,
  args: Args,
  client: Client,
): Promise<Reply> {
  const beganAtMs = monotonicMs();
  let leader = client.port.leaderSession();
  const hasFailedOver = (): boolean => client.port.leaderSession() !== leader;
  const pop = async (): Promise<Reply> => {
    const popped = await attempt();
    return hasFailedOver() ? await putBack(name, popped, client) : popped;
  };
  let reply = await pop();
  if (!isNil(reply)) return reply; // also if the arguments are wrong
  const untilMs = beganAtMs + parseTimeoutMs(args);
  const names = client.keysOf(keysIn(args, keys)).slice(0, blocksOn === "first" ? 1 : undefined);
  while (isNil(reply) && monotonicMs() < untilMs && !client.isDisconnected()) {
    if (hasFailedOver()) {
      await sleep(Math.min(AFTER_FAILOVER_MS, untilMs - monotonicMs() + 1));
      leader = client.port.leaderSession();
      continue;
    }
    const entries = await Promise.all(names.map((key) => nextPoll(key, client.port))).catch(failedRead);
    if (entries.some((entry) => entry !== null) && !client.isDisconnected() && !hasFailedOver()) reply = await pop();
  }
  return isNil(reply) ? NULL_ARRAY : reply;
}

/** Undoes a pop. Returns nil, or the same reply if the client has to get it after all. */
async function putBack(name: string, popped: Reply, client: Client): Promise<Reply> {
  const undo = PUT_BACK[name];
  if (undo === undefined || !Array.isArray(popped) || isNil(popped)) return popped;
  const request = undo(popped).map((word) => (typeof word === "string" ? word : doubleText((word as Double).double)));
  const reply = await client.execute(request);
  // After an unknown outcome, a duplicate is better than a loss.
  return isFailure(reply) ? popped : NULL_ARRAY;
}

function isNil(reply: Reply): boolean {
  return reply === null || reply === NULL_ARRAY;
}

/** Clients that are blocked on the same key share one poll, and resume in FIFO order. */
function nextPoll(key: string, { kv, polls }: Client["port"]): Promise<Entry | null> {
  const poll = polls.get(key) ?? sleep(POLL_MS).then(() => kv.get(key).finally(() => polls.delete(key)));
  polls.set(key, poll);
  return poll;
}

/** @throws RedisError */
function parseTimeoutMs(args: Args): number {
  const seconds = parseDouble(args.at(-1), "ERR timeout is not a float or out of range");
  if (seconds < 0) throw new RedisError("ERR timeout is negative");
  return seconds * 1_000 || Infinity;
}
