// Checks the progress of maintenance: finds tombstones and expired values on the members' disks.
import { memberOf } from "../../../shared/model/cluster-state.ts";
import { format } from "../../../shared/model/record.ts";
import type { World } from "../world/world.ts";

/** One description for each tombstone, and for each value that has an expiry, at each member. */
export function garbageIn({ leader, nodes }: World): Set<string> | undefined {
  const state = leader?.core?.state;
  if (!state) return undefined;
  const found = new Set<string>();
  for (const [slot, { members }] of state.slots.entries()) {
    for (const id of members) {
      const disk = nodes.get(memberOf(state, id)?.address ?? "")?.disk;
      for (const { key, version, tombstone, expiresAt } of disk?.slot(slot).page({ from: "" }, Infinity) ?? []) {
        const what = tombstone ? "N9: the tombstone" : expiresAt !== 0 && "E6: the expired value";
        if (what) found.add(`${what} of ${key} at ${format(version)} is still on node ${id}`);
      }
    }
  }
  return found;
}
