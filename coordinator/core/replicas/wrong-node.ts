// Describes which process answers at a member's address instead of it, and what to do.

import type { Member } from "../../../shared/model/cluster-state.ts";
import { ANOTHER_NODE, unreachedText } from "../../../shared/model/unreachable.ts";
import type { Answer } from "./link.ts";
import { replacedDiskText } from "./old-copy.ts";

/**
 * Undefined: the right one.
 * @param wasDamaged Then it starts empty by itself.
 */
export function wrongNodeText(member: Member, ours: string, hello: Answer, wasDamaged: boolean): string | undefined {
  const { id, address, incarnation } = member;
  const { cluster, node } = hello;
  if (cluster === ours && node === id && hello["incarnation"] === incarnation) return undefined;
  if (cluster === null && wasDamaged)
    return `${id} has started empty; it joins by itself to heal, or else needs --join`;
  if (cluster === ours && node === id) return replacedDiskText(id, address);
  const advice = `${whoAnswers(ours, hello)} answers there; ${adviceFor(id, hello)}`;
  return unreachedText([{ who: `node ${id}`, address, ...ANOTHER_NODE }], advice);
}

function whoAnswers(ours: string, { role, cluster, node }: Answer): string {
  if (role !== "node") return "a coordinator";
  if (cluster === null) return "a blank node";
  return cluster === ours ? `node ${String(node)}` : "a node of another cluster";
}

function adviceFor(id: string, { role, cluster }: Answer): string {
  const start = `start ${id} with its own data and --join`;
  if (role !== "node" || cluster !== null) return `check where that name leads, or ${start}`;
  // M10: the return of one disk would let the cluster replace the others.
  return `first stop every node that lacks its volume, then ${start}. Only if that is lost for good, give it up: removenode ${id}`;
}
