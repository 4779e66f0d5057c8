// What streams need of the root client. All keys and stream names here are relative to it, so
// clients with different prefixes share writers and watches.
import { messagePrefix, sortKey } from "../../model/stream.ts";
import type { AtomicRequest } from "../../protocol/atomic.ts";
import type { WriteAnswer } from "../../protocol/client-messages.ts";
import type { ChangeFeed, FeedListener } from "../watches/change-feed.ts";
import type { Deadline } from "../waits/deadline.ts";
import type { Entry } from "../values/entry.ts";
import type { CommitOptions, DeleteOptions, OperationOptions, PutOptions, ScanPageOptions } from "../values/options.ts";
import type { Pacer } from "../requests/queues/pacer.ts";
import type { Place } from "../requests/queues/per-key-ordering.ts";
import type { Doubt } from "../requests/retries/retry.ts";
import type { ScanPage } from "../requests/results.ts";

/** Work on a stream often needs a scan, and the leader refuses scans when too many wait. */
export const CONCURRENT_STREAMS_MAX = 256;

export interface StreamClient {
  get(key: string, options: OperationOptions): Promise<Entry | null>;
  put(key: string, value: string, options: PutOptions): Promise<unknown>;
  delete(key: string, options: DeleteOptions): Promise<unknown>;
  scanPage(options: ScanPageOptions): Promise<ScanPage>;
}

export interface StreamStore {
  readonly client: StreamClient;
  /** For commits and for the pages of readers. */
  readonly pacer: Pacer;
  /** The client's default. */
  readonly timeoutMs: number;
  /** For a wait that begins now. @param timeoutMs That of the call, if it has one. */
  deadline(timeoutMs: number | undefined): Deadline;
  valueBytesMax(): number;
  /** A place among the client's operations on these keys. The caller must `leave` it. */
  reserve(request: AtomicRequest): Place;
  /**
   * It does not wait for other operations on its keys: that is what `reserve` is for.
   * @param request Its `operation` is unique, or undefined if it has no changes.
   */
  commit(
    request: AtomicRequest & { readonly operation: string | undefined; readonly firstAfter?: string },
    options: CommitOptions & { readonly doubt?: Doubt },
  ): Promise<WriteAnswer>;
  /** Its changes come with their siblings (W11). */
  feed(prefix: string, listener: FeedListener): ChangeFeed;
}

interface ChunkRange {
  readonly after: number;
  /** The id of a head, which always ends a chunk. */
  readonly upTo: number;
  readonly pageKeys: number;
}

/**
 * The first page of the chunks that have messages in a range of ids.
 * @returns nothing only if all have expired
 */
export async function readChunks(
  { client }: StreamStore,
  stream: string,
  { after, upTo, pageKeys }: ChunkRange,
): Promise<readonly Entry[]> {
  const range = { prefix: messagePrefix(stream), from: sortKey(after + 1), to: sortKey(upTo + 1) };
  for (let cursor: string | undefined; ;) {
    const page = await client.scanPage({ ...range, values: true, pageKeys, cursor });
    if (page.keys.length > 0 || page.cursor === undefined) return page.entries ?? [];
    ({ cursor } = page);
  }
}
