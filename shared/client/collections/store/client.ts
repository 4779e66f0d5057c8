// What collections use of a `KvClient`. All their keys are relative to its prefix.
import type { Atomic } from "../../transactions/atomic.ts";
import type { Entry } from "../../values/entry.ts";
import type {
  CommitOptions,
  CountOptions,
  DeleteOptions,
  OperationOptions,
  ScanOptions,
  ScanPageOptions,
} from "../../values/options.ts";
import type { ScanPageWithEntries } from "../../requests/results.ts";
import type { Transaction } from "../../transactions/transaction.ts";

export interface Client {
  get(key: string, options: OperationOptions): Promise<Entry | null>;
  getMany(keys: readonly string[], options: OperationOptions): Promise<PromiseSettledResult<Entry | null>[]>;
  delete(key: string, options: DeleteOptions): Promise<unknown>;
  scan(options: ScanOptions & { readonly values: true }): AsyncIterable<Entry>;
  scanPage(options: ScanPageOptions): Promise<ScanPageWithEntries>;
  count(options: CountOptions): Promise<{ readonly count: number }>;
  atomic(): Atomic;
  transaction<Result>(work: (tx: Transaction) => Promise<Result>, options: CommitOptions): Promise<Result>;
}
