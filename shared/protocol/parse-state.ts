// Validates an encoded cluster state. Nodes and voters persist that text, and later coordinators
// rely on it, so a state that no leader could have produced is refused.
import { parseApplications } from "../model/applications.ts";
import { assertState, decodeState, type ClusterState } from "../model/cluster-state.ts";
import { KvError } from "../errors.ts";
import { SEED_MAX } from "../model/hash.ts";
import { NODES_MAX, TOPOLOGY_OPERATIONS_MAX, VOTERS_MAX } from "../limits.ts";
import * as field from "./fields.ts";
import type { Fields } from "./fields.ts";

/**
 * Longest accepted state, as JSON text: 600 nodes, sixteen copies of 4096 slots, and all tokens.
 */
const STATE_CHARS_MAX = 400 * 1024 + NODES_MAX * 400 + 500_000;

/** Returns the field `state` unchanged. @throws KvError BAD_REQUEST */
export function stateText(message: Fields): string {
  const text = field.text(message, "state", STATE_CHARS_MAX);
  try {
    check(decodeState(text));
  } catch (error) {
    // A newer leader may have made it: an older voter keeps it for others.
    if (error instanceof KvError && error.code === "UNSUPPORTED_PROTOCOL") return text;
    const why = error instanceof Error ? error.message : String(error);
    throw new KvError("BAD_REQUEST", `state: no leader makes such a cluster state (${why})`);
  }
  return text;
}

function check(state: ClusterState): void {
  const fields = state as ClusterState & Fields;
  field.text(fields, "cluster", 64);
  field.integer(fields, "seed", 0, SEED_MAX);
  field.integer(fields, "nextOperation", 0, Number.MAX_SAFE_INTEGER);
  field.address(field.object(fields["leader"], "leader"), "address");
  field.list(fields, "members", NODES_MAX, (item) => {
    const member = field.object(item, "");
    field.nodeId(member, "id");
    field.text(member, "incarnation", 64);
    field.text(member, "state", 16);
    return field.address(member, "address");
  });
  field.list(fields, "voters", VOTERS_MAX + 1, (item) => {
    const seat = field.object(item, "");
    field.text(seat, "id", 64);
    return field.address(seat, "address");
  });
  field.list(fields, "operations", TOPOLOGY_OPERATIONS_MAX, (item) => {
    const operation = field.object(item, "");
    field.text(operation, "id", 16);
    return field.text(field.object(operation["change"], "change"), "op", 64);
  });
  if (state.applications !== undefined) parseApplications(state.applications);
  assertState(state);
}
