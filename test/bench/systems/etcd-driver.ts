// Drives etcd with etcd3. Callers send their own requests, or the application sends those of each
// turn of the event loop together, in transactions. Both kinds of reads are linearizable.
import { load } from "../../clients/packages.ts";
import { type Driver, peerCaller } from "../load/caller.ts";
import { inBatches } from "../load/turn-batches.ts";

/** What we use of an etcd3 client. */
interface Client {
  close(): void;
  get(key: string): { string(): Promise<string | null> };
  put(key: string): { value(value: string): { exec(): Promise<unknown> } };
  readonly kv: { txn(request: { success: readonly Operation[] }): Promise<{ responses: readonly Answer[] }> };
}

type Operation =
  | { readonly request_range: { readonly key: Buffer } }
  | { readonly request_put: { readonly key: Buffer; readonly value: Buffer } };

interface Answer {
  readonly response_range: { readonly kvs: readonly { readonly value: Buffer }[] };
}

/** The largest transaction that etcd accepts by default. */
const BATCH_SIZE = 128;

export function openEtcd(url: string, batched: boolean, batchSize = BATCH_SIZE): Driver {
  const { Etcd3 } = load<{ Etcd3: new (options: { hosts: string }) => Client }>("etcd3");
  const client = new Etcd3({ hosts: url });
  const each = peerCaller({
    get: (key) => client.get(key).string(),
    put: (key, value) => client.put(key).value(value).exec(),
  });
  const getTogether = inBatches(async (keys: readonly string[]) => {
    const success = keys.map((key) => ({ request_range: { key: Buffer.from(key) } }));
    const { responses } = await client.kv.txn({ success });
    return responses.map(({ response_range }) => response_range.kvs[0]?.value.toString() ?? null);
  }, batchSize);
  const putTogether = inBatches(async (pairs: readonly (readonly [string, string])[]) => {
    // A transaction may write a key only once. The last value wins.
    const success = [...new Map(pairs)].map(([key, value]) => ({
      request_put: { key: Buffer.from(key), value: Buffer.from(value) },
    }));
    await client.kv.txn({ success });
    return [];
  }, batchSize);
  const together = peerCaller({ get: getTogether, put: (key, value) => putTogether([key, value]) });
  return { caller: () => (batched ? together : each), close: async () => client.close() };
}
