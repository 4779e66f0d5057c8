// Checks that a transaction ends unknown only if it has got as far as its commit (C8). Every other
// oracle accepts that outcome, whatever is stored.
import { type KvClient, KvError, type Transaction } from "../../../shared/client/client.ts";
import type { CommitOptions } from "../../../shared/client/values/options.ts";

/** `kv.transaction`, for a function that only uses `tx`. @throws Error for a violation */
export async function checkedTransaction<Result>(
  kv: KvClient,
  work: (tx: Transaction) => Promise<Result>,
  options?: CommitOptions,
): Promise<Result> {
  let hasReachedCommit = false;
  const observed = async (tx: Transaction): Promise<Result> => {
    hasReachedCommit = false;
    const result = await work(tx);
    hasReachedCommit = true;
    return result;
  };
  return await kv.transaction(observed, options).catch((error: unknown) => {
    if (hasReachedCommit || !(error instanceof KvError) || error.outcome === "failed") throw error;
    throw new Error(`C8: a transaction has sent no commit, but ends unknown: ${error.message}`);
  });
}
