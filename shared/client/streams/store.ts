// What streams need of the root client. All keys and stream names here are relative to it, so
// clients with different prefixes share writers and watches.
import type { AtomicRequest, Committed } from "../atomic.ts";
import type { ChangeFeed, FeedListener } from "../change-feed.ts";
import type { Entry } from "../entry.ts";
import type { CommitOptions, DeleteOptions, OperationOptions, PutOptions, ScanPageOptions } from "../options.ts";
import type { ScanPage } from "../results.ts";

interface Client {
  get(key: string, options: OperationOptions): Promise<Entry | null>;
  put(key: string, value: string, options: PutOptions): Promise<unknown>;
  delete(key: string, options: DeleteOptions): Promise<unknown>;
  scanPage(options: ScanPageOptions): Promise<ScanPage>;
}

export interface StreamStore {
  readonly client: Client;
  /** The client's default. */
  readonly timeoutMs: number;
  commit(request: AtomicRequest, options: CommitOptions): Promise<Committed>;
  feed(prefix: string, listener: FeedListener): ChangeFeed;
}
