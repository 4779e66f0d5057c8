// The subset of the client library that the Redis port uses. Tests implement it in memory.
import type { Counter, KvClient, ScanPage } from "../../shared/client/client.ts";
import type { IncrementOptions, ScanPageOptions } from "../../shared/client/values/options.ts";

export interface Store extends Pick<
  KvClient,
  "get" | "put" | "delete" | "deleteMany" | "expire" | "append" | "atomic"
> {
  increment(key: string, by: bigint, options?: IncrementOptions): Promise<Counter<bigint>>;
  scanPage(options?: ScanPageOptions): Promise<ScanPage>;
}
