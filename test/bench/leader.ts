// The most puts that pass through one leader. Its cluster has one node, which leaves the leader as
// much of this machine as possible.
import { KEYS, VALUE_BYTES, workload } from "./load/workload.ts";
import type { Row } from "./report/figures.ts";
import { fillIn, measureRow, type Plan, warmUp } from "./rounds.ts";
import type { Systems } from "./systems/systems.ts";

const PUTS = workload("one node: put, 4096 in flight", "put", 4_096);

export async function leader(systems: Systems, plan: Plan): Promise<Row[]> {
  const contestants = { load: systems.load(), stores: [await systems.holdfast(1)] };
  await fillIn(KEYS, VALUE_BYTES, contestants);
  await warmUp(PUTS, contestants);
  return [await measureRow(PUTS, contestants, plan)];
}
