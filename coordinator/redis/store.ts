// The subset of the client library that the Redis port uses. Tests implement it in memory.
import type { Counter, KvClient } from "../../shared/client/client.ts";
import type { IncrementOptions } from "../../shared/client/options.ts";

export interface Store extends Pick<
  KvClient,
  "get" | "put" | "delete" | "deleteMany" | "expire" | "append" | "scanPage" | "atomic"
> {
  increment(key: string, by: bigint, options?: IncrementOptions): Promise<Counter<bigint>>;
}
