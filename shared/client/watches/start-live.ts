// Starts a live copy for a client, which ends it when it closes.
import type { OwnedWatches } from "../requests/owned-watches.ts";
import type { LiveOptions } from "../values/options.ts";
import { type LiveContext, LiveMap } from "./live.ts";

/** Resolves when all existing entries are loaded. */
export function startLiveMap<Value>(
  options: LiveOptions<Value>,
  owner: OwnedWatches,
  client: Omit<LiveContext, "begun" | "closed">,
): Promise<LiveMap<Value>> {
  return new Promise((resolve, reject) => {
    const map: LiveMap<Value> = new LiveMap(options, {
      ...client,
      begun: (error) => (error ? reject(error) : resolve(map)),
      closed: () => owner.delete(map),
    });
    owner.add(map);
  });
}
