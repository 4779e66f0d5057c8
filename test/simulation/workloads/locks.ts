// Clients that contend for one lock (U4). Checks mutual exclusion, and that fencing tokens only
// rise. If a leader had to guess the time, only the tokens are checked.
//
// At times a client cannot renew its lease. Then the next one gets the lock as soon as the key has
// expired.
import type { KvClient } from "../../../shared/client/client.ts";
import { type ClientInternals, CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import { acquire, type Lock, type Store } from "../../../shared/client/locks/lock.ts";
import { LockWaiters } from "../../../shared/client/locks/lock-waiters.ts";
import { KvError } from "../../../shared/errors.ts";
import { type Application, type ApplicationContext, sleep } from "./application.ts";
import { chance, pick, type Random } from "../world/random.ts";

const KEY = "lock";
const TTLS_MS = [1_000, 2_000];
/** Longer than any lease that is not renewed. */
const LOST_MS_MAX = 5_000;
const CUT_OFF = 0.3;
/** Concurrent callers in one client, more than it sends to the leader. */
const CROWD = 6;
const CROWDED = 0.25;
const WAIT_MS = 3_000;
const HELD_MS_MAX = 500;

export class Locks implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #world: ApplicationContext["world"];
  #holder: { readonly name: string; readonly lock: Lock } | undefined;
  #token = 0n;

  constructor({ world }: ApplicationContext) {
    this.#world = world;
  }

  begin(kv: KvClient, number: number, random: Random): () => Promise<void> {
    const { finder, timeoutMs } = CLIENT_INTERNALS.get(kv) as ClientInternals;
    const waiters = new LockWaiters(finder, timeoutMs);
    const take = async (): Promise<void> => {
      let isCutOff = false;
      const store: Store = {
        put: async (...args) => {
          if (isCutOff) throw new KvError("NO_LEADER", "this client is cut off");
          return await kv.put(...args);
        },
        delete: async (...args) => await kv.delete(...args),
      };
      const options = { ttlMs: pick(random, TTLS_MS), waitMs: WAIT_MS };
      try {
        // Some do not queue: a lock is safe without that.
        const lock = await (number % 4 === 0
          ? acquire(store, async () => undefined, KEY, options)
          : waiters.acquire(store, KEY, KEY, options));
        this.#got(`client ${number}`, lock);
        isCutOff = chance(random, CUT_OFF);
        await sleep(isCutOff ? LOST_MS_MAX : random() * HELD_MS_MAX, lock.signal);
        if (this.#holder?.lock === lock) this.#holder = undefined;
        this.#world.trace(`client ${number} ${lock.signal.aborted ? "has lost" : "releases"} the lock`);
        await lock.release();
      } catch (error) {
        if (!(error instanceof KvError)) throw error;
      }
    };
    return async () => void (await Promise.all(Array.from({ length: chance(random, CROWDED) ? CROWD : 1 }, take)));
  }

  #got(name: string, lock: Lock): void {
    const world = this.#world;
    const other = this.#holder;
    world.trace(`${name} has the lock, with token ${lock.fencingToken}`);
    if (lock.signal.aborted) return;
    if (other && !other.lock.signal.aborted && !world.isTimeUnsure)
      this.violation ??= `U4: ${name} got the lock at ${world.timers.now}, which ${other.name} still held`;
    if (lock.fencingToken <= this.#token)
      this.violation ??= `U4: the fencing token of ${name} is ${lock.fencingToken}, after ${this.#token}`;
    this.#token = lock.fencingToken;
    this.#holder = { name, lock };
  }
}
