// How the load process talks to a store. A caller is one sequential user: it sends an operation,
// and waits for the answer before it sends the next.
import type { TransactionName } from "./transactions.ts";

export interface Caller {
  /** Resolves when the write is as safe as the report says of this store. */
  put(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
  /** Reads the key, then writes it only if it is unchanged. Losing that race is not an error. */
  replace(key: string, value: string): Promise<unknown>;
  /** Adds 1 to a counter. */
  increment(key: string): Promise<unknown>;
  transact(name: TransactionName, key: string, value: string): Promise<unknown>;
}

export interface Driver {
  caller(index: number): Caller;
  close(): Promise<void>;
}

/** Other stores are only compared by puts and gets. */
export function peerCaller({ put, get }: Pick<Caller, "put" | "get">): Caller {
  const notMeasured = (): Promise<never> => Promise.reject(new Error("only measured with Holdfast"));
  return { put, get, replace: notMeasured, increment: notMeasured, transact: notMeasured };
}
