// Fetches all pages of a scan from the leader.
import type { ScanAnswer, ScannedEntry } from "../../../../shared/protocol/client-messages.ts";
import type { Message } from "../../world/network.ts";
import type { Process } from "../../world/process.ts";
import { RpcConnection, type World } from "../../world/world.ts";

/** The keys that a scan has returned, with their entries if it has asked for values. */
export type Scanned = ReadonlyMap<string, ScannedEntry | undefined>;

/**
 * @param done Gets undefined if a page has failed.
 * @throws Error if a key is returned twice
 */
export function scanWhole(world: World, process: Process, options: Message, done: (found?: Scanned) => void): void {
  const found = new Map<string, ScannedEntry | undefined>();
  const fetchPage = (position: Message): void => {
    const rpc = new RpcConnection(world.network, process, world.leader?.process.name ?? "");
    rpc.ask({ op: "scan", ...options, ...position }, (answer) => {
      rpc.close();
      if (answer["status"] !== "ok") return done();
      const { keys, entries, cursor } = answer as unknown as ScanAnswer;
      for (const [index, key] of keys.entries()) {
        if (found.has(key)) throw new Error(`scan: ${key} is returned twice`);
        found.set(key, entries?.[index]);
      }
      if (cursor === undefined) done(found);
      else fetchPage({ cursor });
    });
  };
  fetchPage({});
}
