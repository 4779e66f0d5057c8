// Stalls one call of a collection between two of its requests, for any time and without a timeout.
// A call passes its `signal` on to each request, which tells them from those of other calls.
import type { Atomic } from "../../../../shared/client/transactions/atomic.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import { replace } from "../../world/virtual-time.ts";
import type { Limits } from "./library-calls.ts";

const READS = ["get", "getMany", "scanPage", "count"] as const;

/** That of a `get` ends with its key. */
type Point = `${"before" | "after"} ${(typeof READS)[number]}${string}` | "before commit";

const hooks = new WeakMap<AbortSignal, (point: Point) => Promise<unknown> | undefined>();

export function allowStalls(kv: KvClient): KvClient {
  for (const name of READS) {
    const read = kv[name].bind(kv) as (...args: unknown[]) => Promise<unknown>;
    const stalled = async (...args: unknown[]): Promise<unknown> => {
      const { signal, ...options } = args.at(-1) as Limits;
      const hook = signal && hooks.get(signal);
      if (!hook) return await read(...args);
      const key = typeof args[0] === "string" ? args[0] : "";
      await hook(`before ${name} ${key}`);
      // Without the signal, or a `get` within `getMany` would stall, and block other bulk calls.
      const result = await read(...args.slice(0, -1), options);
      await hook(`after ${name} ${key}`);
      return result;
    };
    replace(kv, { [name]: stalled });
  }
  const atomic = kv.atomic.bind(kv);
  replace(kv, { atomic: () => withStall(atomic()) });
  return kv;
}

function withStall(atomic: Atomic): Atomic {
  const commit = atomic.commit.bind(atomic);
  const stalled: typeof commit = (options) => {
    const meanwhile = options?.signal && hooks.get(options.signal)?.("before commit");
    return meanwhile ? meanwhile.then(() => commit(options)) : commit(options);
  };
  replace(atomic, { commit: stalled });
  return atomic;
}

/**
 * @param at How the point begins, or its number, from 1.
 * @returns options for a call, which waits there for `meanwhile`
 */
export function stall(at: Point | number, meanwhile: () => Promise<unknown>): Limits {
  const { signal } = new AbortController();
  let passed = 0;
  hooks.set(signal, (point) => {
    const isDue = typeof at === "number" ? at === ++passed : point.startsWith(at);
    return isDue && hooks.delete(signal) ? meanwhile() : undefined;
  });
  return { signal };
}
