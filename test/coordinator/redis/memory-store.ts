// Commands of a Redis client against a store in memory, without sockets and processes. Each call of
// the store can fail.
import { type ContextOptions, createContext } from "../../../coordinator/redis/context.ts";
import { encode } from "../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../coordinator/redis/session.ts";
import type { Store } from "../../../coordinator/redis/store.ts";
import { StagedStore } from "./staged-store.ts";

/** Returns the error for a call, such as `get` or `commit`, or undefined. */
export type Fault = (call: string, key?: unknown) => Error | undefined;

export function memoryStore(fault: Fault = () => undefined): Store {
  const nothing = {
    get: () => Promise.resolve(null),
    scanPage: () => Promise.resolve({ keys: [] }),
  } as unknown as Store;
  const memory = new StagedStore(nothing);
  return failing(memory, fault);
}

/** The same object, but `fault` is asked before each call. */
function failing<Target extends object>(target: Target, fault: Fault): Target {
  return new Proxy(target, {
    get: (_target, name) => {
      const method = Reflect.get(target, name) as unknown;
      if (typeof method !== "function") return method;
      return (...args: unknown[]): unknown => {
        const error = fault(String(name), args[0]);
        if (error !== undefined) return Promise.reject(error);
        const result: unknown = Reflect.apply(method, target, args);
        // Of a transaction, only `commit` reaches the store.
        return name === "atomic"
          ? failing(result as object, (call) => (call === "commit" ? fault(call) : undefined))
          : result;
      };
    },
  });
}

/** A client's connection without a socket. */
export function clientOf(kv: Store, options: Omit<ContextOptions, "kv"> = {}): (line: string) => Promise<string> {
  const session = new RedisSession(createContext({ ...options, kv }), { id: 1, peer: "test" });
  return async (line) =>
    encode(await session.execute(line.split(" ")), 2)
      .replaceAll("\r\n", " ")
      .trimEnd();
}
