// Checks the cluster that `up` has started or grown in the folder of a test.
import path from "node:path";
import { expect } from "vitest";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { PATIENT } from "../../support/patient.ts";
import { folder } from "../../support/processes/own-folder.ts";

export function addressesOfUp(): string[] {
  return [...(readClusterFile(path.join(folder, "data/up/cluster.json"))?.addresses ?? [])];
}

/** The nodes are A, B, C, or the first two, and each has every slot. */
export async function expectCopies(copies: 2 | 3): Promise<void> {
  const found = await LeaderFinder.searchOnce(addressesOfUp(), (address) => openSession(address, PATIENT));
  if (found.session === undefined) throw found.error;
  await using leader = found.session;
  const status = await leader.call({ op: "status" });
  expect(status).toMatchObject({ copies, underReplicatedSlots: copies === 3 ? 0 : SLOTS }); // the factor is 3
  const nodes = ["A", "B", "C"].slice(0, copies).map((id) => `${id} ${SLOTS} up`);
  expect(status.nodes.map(({ id, slots, state }) => `${id} ${slots} ${state}`)).toEqual(nodes);
}
