// The client library: `import { connect } from "holdfast"`.
//
//   const kv = await connect("127.0.0.1:7401");
//   await kv.put("user:1", "Alice");
//   const entry = await kv.get("user:1");
//   console.log(entry?.text());
//   await kv.close();
//
// This file has `connect`, and everything that the package exports. The methods are in
// kv-client.ts.

import { KvError } from "../errors.ts";
import { DEADLINE_MS_DEFAULT } from "../limits.ts";
import { monotonicMs } from "../process/clock.ts";
import { finderAt, finderAtHome } from "./connection/discovery.ts";
import { KvClient } from "./kv-client.ts";
import { checkOptions, type ConnectOptions } from "./options.ts";

export { KvClient };
export { attempt } from "./attempt.ts";
export type { Attempt } from "./attempt.ts";
export { KvError } from "../errors.ts";
export type { ErrorCode, Outcome } from "../errors.ts";
export type { TlsMaterial } from "../net/sockets.ts";
export type { Level } from "../protocol/operations.ts";
export type { Atomic } from "./atomic.ts";
export type { Entry } from "./entry.ts";
export { key } from "./key.ts";
export type { KeyPart } from "./key.ts";
export type { LiveMap } from "./live.ts";
export type { Lock } from "./lock.ts";
export type {
  Appended,
  Committed,
  Counter,
  Deleted,
  Found,
  Previous,
  ScanPage,
  ScanPageWithEntries,
  Written,
} from "./results.ts";
export type { StandardSchema } from "./schema.ts";
export type { Message, StreamReader } from "./streams/reader.ts";
export type { Stream } from "./streams/stream.ts";
export type { TracedOperation } from "./tracing.ts";
export type { Transaction } from "./transaction.ts";
export type { Change, Watch } from "./watch.ts";
export type {
  Bounds,
  CommitOptions,
  ConnectOptions,
  CountOptions,
  DeleteOptions,
  ExpireOptions,
  IncrementOptions,
  LiveOptions,
  LockOptions,
  OperationOptions,
  PutOptions,
  ReadOptions,
  ScanOptions,
  ScanPageOptions,
  StreamOptions,
  WatchOptions,
} from "./options.ts";

/**
 * Connects to a cluster.
 *
 * ```ts
 * const kv = await connect(["db1:7401", "db2:7401"], { timeoutMs: 5_000 });
 * const local = await connect(); // the cluster that `./runtime up` has started in this directory
 * ```
 *
 * Call `close` when you are done, or write `await using kv = …`: an open client keeps the process
 * alive.
 * @param addresses `host:port` of coordinators or storage nodes, as an array or separated by
 * commas. One reachable address is enough to discover the others. Default: the cluster of this
 * directory, or else the one in the environment variable HOLDFAST_CONNECT.
 * @throws KvError NO_LEADER if no leader was found in time. The message has the reason for each
 * address.
 */
export function connect(options?: ConnectOptions): Promise<KvClient>;
export function connect(addresses: string | readonly string[], options?: ConnectOptions): Promise<KvClient>;
export async function connect(
  first?: string | readonly string[] | ConnectOptions,
  second: ConnectOptions = {},
): Promise<KvClient> {
  const [addresses, options] = isAddresses(first) ? [first, second] : [undefined, first ?? second];
  checkOptions("connect", options);
  const finder = addresses === undefined ? finderAtHome(options) : finderAt(addresses, options);
  const timeoutMs = options.timeoutMs ?? DEADLINE_MS_DEFAULT;
  const result = await finder.wait({ deadlineAtMs: monotonicMs() + timeoutMs, signal: options.signal });
  if (result === "done") return new KvClient(finder, options);
  await finder.close();
  if (result === "aborted") throw new KvError("CANCELLED", "connecting was aborted by the caller", { aborted: true });
  throw finder.noLeader(`searched for ${timeoutMs} ms`);
}

function isAddresses(given: unknown): given is string | readonly string[] {
  return typeof given === "string" || Array.isArray(given);
}
