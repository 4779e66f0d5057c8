// Lets changes of the same keys wait for each other. All that wait are made together, with one
// write. Otherwise a hundred clients of one rate limiter would disturb each other.
import { KvError } from "../../../shared/errors.ts";
import type { Reply } from "../resp.ts";
import { atOnce, type Target, type Update } from "./optimistic.ts";

/** How many changes are made with one write. */
const TOGETHER_MAX = 256;

/** Makes several changes, one after the other. Returns a reply for each. @throws KvError */
type ChangeAll<Job> = (jobs: readonly Job[], update: Update) => Promise<readonly Reply[]>;

interface Waiting<Job> {
  readonly job: Job;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: unknown) => void;
}

export class Lines<Job> {
  readonly #changeAll: ChangeAll<Job>;
  readonly #lines = new Map<string, Waiting<Job>[]>();

  constructor(changeAll: ChangeAll<Job>) {
    this.#changeAll = changeAll;
  }

  /**
   * Makes a change as a part of EXEC, or with all others that wait for the same keys.
   * @param keys By their names in the cluster. @throws KvError, RedisError
   */
  async join(job: Job, keys: readonly string[], target: Target, update?: Update): Promise<Reply> {
    if (update !== undefined) return (await this.#changeAll([job], update))[0] ?? null;
    const name = [target.consistency, ...keys].join("\n");
    return await new Promise<Reply>((resolve, reject) => {
      const line = this.#lines.get(name);
      const waiting = { job, resolve, reject };
      if (line !== undefined) line.push(waiting);
      else void this.#serve(name, [waiting], target);
    });
  }

  async #serve(name: string, line: Waiting<Job>[], target: Target): Promise<void> {
    this.#lines.set(name, line);
    while (line.length > 0) await this.#change(line.splice(0, TOGETHER_MAX), target);
    this.#lines.delete(name);
  }

  /** If one of them spoils the others, each is made for itself. */
  async #change(line: readonly Waiting<Job>[], target: Target): Promise<void> {
    const jobs = line.map(({ job }) => job);
    try {
      const replies = await atOnce(target, async (update) => await this.#changeAll(jobs, update));
      for (const [index, { resolve }] of line.entries()) resolve(replies?.[index] ?? null);
    } catch (error) {
      const isUnknown = error instanceof KvError && error.outcome === "unknown";
      if (line.length > 1 && !isUnknown) for (const each of line) await this.#change([each], target);
      else for (const { reject } of line) reject(error);
    }
  }
}
