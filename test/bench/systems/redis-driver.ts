// Drives Redis with node-redis. WAIT 1 follows each write. It returns when a replica has received
// the write, which is as close as Redis 7.0 gets to a majority: WAITAOF, which waits for the disk
// of a replica, came with 7.2.
//
// WAIT blocks its connection. So callers either use many connections for their writes, or the
// application sends the writes of each turn of the event loop together, with one WAIT.
import { load } from "../../clients/packages.ts";
import { type Driver, peerCaller } from "../load/caller.ts";
import { inBatches } from "../load/turn-batches.ts";

/** What we use of a node-redis client. */
interface Client {
  on(event: "error", listener: () => void): void;
  connect(): Promise<unknown>;
  destroy(): void;
  get(key: string): Promise<string | null>;
  mGet(keys: readonly string[]): Promise<(string | null)[]>;
  set(key: string, value: string): Promise<unknown>;
  mSet(pairs: readonly (readonly [string, string])[]): Promise<unknown>;
  sendCommand(words: readonly string[]): Promise<unknown>;
}

/** Two are faster than one, because the client encodes while Redis works. More do not help. */
const SHARED = 2;
/** For callers that send their own WAIT. With more connections, all of them get slower. */
const WRITERS_MAX = 64;

/** @param callers How many of them write at a time. @throws Error if the primary does not answer */
export async function openRedis(address: string, callers: number, batched: boolean): Promise<Driver> {
  const { createClient } = load<{ createClient: (this: void, options: { url: string }) => Client }>("redis");
  const open = async (count: number): Promise<Client[]> => {
    const clients = Array.from({ length: count }, () => createClient({ url: `redis://${address}` }));
    for (const client of clients) client.on("error", () => {}); // the commands fail, too
    await Promise.all(clients.map((client) => client.connect()));
    return clients;
  };
  const [readers, writers] = [await open(SHARED), await open(batched ? SHARED : Math.min(callers, WRITERS_MAX))];
  const nextReader = inTurn(readers);
  const nextWriter = inTurn(writers);
  const getTogether = inBatches((keys: readonly string[]) => nextReader().mGet(keys));
  const putTogether = inBatches(async (pairs: readonly (readonly [string, string])[]) => {
    const client = nextWriter();
    await replicated(client, client.mSet(pairs));
    return [];
  });
  const together = peerCaller({ get: getTogether, put: (key, value) => putTogether([key, value]) });
  return {
    caller: (index) => {
      if (batched) return together;
      const reader = readers[index % readers.length] as Client;
      const writer = writers[index % writers.length] as Client;
      return peerCaller({
        get: (key) => reader.get(key),
        put: (key, value) => replicated(writer, writer.set(key, value)),
      });
    },
    close: async () => {
      for (const client of [...readers, ...writers]) client.destroy();
    },
  };
}

function inTurn(clients: readonly Client[]): () => Client {
  let turn = 0;
  return () => clients[turn++ % clients.length] as Client;
}

/** @throws Error if no replica has the write */
async function replicated(client: Client, written: Promise<unknown>): Promise<void> {
  // With timeout 0, WAIT waits until a replica has it.
  const [, replicas] = await Promise.all([written, client.sendCommand(["WAIT", "1", "0"])]);
  if (replicas === 0) throw new Error("WAIT returned without a replica");
}
