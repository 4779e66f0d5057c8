// Blocking commands such as BRPOP, implemented by polling their keys. As in Redis, they do not
// block within EXEC or in scripts, and clients are served in the order of their arrival.
//
// A failover disconnects subscribers, and a worker such as Celery's then closes all its connections
// without reading them. So a pop that spans a failover puts its item back, and pauses until such a
// client has noticed.
import { setTimeout as sleep } from "node:timers/promises";
import type { Entry } from "../../../shared/client/client.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { type Args, parseDouble } from "../arguments.ts";
import type { BlockedClients, Waiter } from "../blocked-clients.ts";
import { type BlocksOn, type DataCommand, FIRST_TWO } from "./data-command.ts";
import type { RedisTransaction, Target } from "../keyspace/optimistic.ts";
import { type Item, type Type, typeOf } from "../keyspace/values.ts";
import type { WriteBatcher } from "../keyspace/write-batcher.ts";
import { failedRead } from "../replies.ts";
import { doubleText, isFailure, NULL_ARRAY, RedisError, type Reply } from "../resp.ts";
import type { Store } from "../store.ts";

const POLL_MS = 50;
const AFTER_FAILOVER_MS = 1_000;

type Double = Extract<Reply, { readonly double: number }>;

/** @param run Gets all arguments but the last one, which is the timeout. */
export function blocking(arity: number, blocksOn: BlocksOn, run: DataCommand["run"]): DataCommand {
  const keys = blocksOn.keys === "any" ? ([1, -2, 1] as const) : FIRST_TWO;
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

type Change = (tx: RedisTransaction) => Promise<Reply>;

interface Client {
  readonly port: {
    readonly kv: Store;
    readonly app: { readonly hiddenPrefix: string; readonly totals: { blocked: number } } | undefined;
    readonly changes: WriteBatcher<Change>;
    readonly blocked: BlockedClients;
    readonly polls: Polls;
    readonly leaderSession: () => unknown;
  };
  readonly target: Target;
  readonly isDisconnected: () => boolean;
  execute(request: Args): Reply | Promise<Reply>;
}

/** A blocking request of a client. */
export interface Pop {
  readonly name: string;
  readonly args: Args;
  /** All its keys, as the client library takes them. */
  readonly keys: readonly string[];
  /** The first of `keys`: those that it takes an item from. */
  readonly sources: readonly string[];
  readonly type: Type;
  /** Its change returns nil if there is no item. */
  readonly attempt: (args: Args) => Change;
}

/**
 * Retries until there is an item, the timeout ends, or the client disconnects.
 * @throws KvError, RedisError
 */
export async function block(pop: Pop, client: Client): Promise<Reply> {
  const untilMs = monotonicMs() + parseTimeoutMs(pop.args);
  const { blocked, app } = client.port;
  const keys = pop.sources.map((key) => `${pop.type} ${app?.hiddenPrefix ?? ""}${key}`);
  if (app) app.totals.blocked++;
  try {
    return await blocked.during(keys, (waiter) => waitForItem(pop, client, waiter, untilMs));
  } finally {
    if (app) app.totals.blocked--;
  }
}

async function waitForItem(pop: Pop, client: Client, waiter: Waiter, untilMs: number): Promise<Reply> {
  const { port } = client;
  let leader = port.leaderSession();
  const hasFailedOver = (): boolean => port.leaderSession() !== leader;
  /** Set if the last attempt has left an item to this earlier client. There may be enough for both. */
  let ahead: Waiter | undefined;
  /** As in Redis, a value of another type is only an error before the client blocks. */
  let isBlocked = false;
  const popIfFirst: Change = async (tx) => {
    await tx.load(pop.keys);
    const items = pop.sources.map((key) => tx.workingSet.items.get(key));
    const fits = (item: Item | null | undefined): boolean => !!item && typeOf(item.value) === pop.type;
    const source = items.findIndex((item) => (isBlocked ? fits(item) : item !== null));
    const canPop = fits(items[source]);
    ahead = canPop ? waiter.aheadAt(source, tx) : undefined;
    if (ahead !== undefined || (isBlocked && !canPop)) return NULL_ARRAY;
    if (canPop) waiter.servedIn = tx;
    const args = pop.args.filter((_arg, index) => index >= source || !items[index]);
    return await pop.attempt(args)(tx);
  };
  const attempt = async (): Promise<Reply> => {
    const popped = await port.changes.submit(popIfFirst, pop.keys, client.target);
    return hasFailedOver() ? await putBack(pop.name, popped, client) : popped;
  };
  let reply = await attempt();
  isBlocked = true;
  while (isNil(reply) && (ahead !== undefined || monotonicMs() < untilMs) && !client.isDisconnected()) {
    const aheadLeft = ahead === undefined ? [] : [ahead.left.then(() => true)];
    ahead = undefined;
    if (hasFailedOver()) {
      const leftMs = Math.max(0, untilMs - monotonicMs());
      await sleep(Math.min(AFTER_FAILOVER_MS, leftMs));
      if (leftMs <= AFTER_FAILOVER_MS) break; // a timer can fire a little early
      leader = port.leaderSession();
      continue;
    }
    const mayHaveItem = await Promise.race([hasItem(pop.sources, port), ...aheadLeft]);
    if (mayHaveItem && !client.isDisconnected() && !hasFailedOver()) reply = await attempt();
  }
  return isNil(reply) ? NULL_ARRAY : reply;
}

async function hasItem(keys: readonly string[], port: Client["port"]): Promise<boolean> {
  const entries = await Promise.all(keys.map((key) => nextPoll(key, port))).catch(failedRead);
  return entries.some((entry) => entry !== null);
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

/** Clients that are blocked on the same key share one poll. */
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
