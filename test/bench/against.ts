// Compares this build with another build. Each runs its own cluster. They take turns under the same
// load, so that other work on the machine slows both alike.
import { existsSync } from "node:fs";
import path from "node:path";
import type { Row } from "./report/figures.ts";
import { fillIn, measureRow, type Plan, warmUp } from "./rounds.ts";
import type { Systems } from "./systems/systems.ts";
import { KEYS, LARGE, MAIN, OURS, SMALL, VALUE_BYTES, WARM_UP, type Workload } from "./load/workload.ts";

/** @returns why the other build cannot be started, or undefined if it can. */
export function notBuilt(folder: string): string | undefined {
  const files = ["runtime", "node_server", "dist/coordinator/main.js", "dist/storage-node/main.js"];
  const missing = files.find((file) => !existsSync(path.join(folder, file)));
  return missing && `--against ${folder}: ${missing} is missing there. Run \`npm run build\` in that folder.`;
}

/** By default small puts and gets, otherwise the workloads whose names contain `only`. */
export function workloadsFor(only: string): readonly Workload[] {
  return only === "" ? SMALL : [...MAIN, ...OURS, ...LARGE].filter(({ name }) => name.includes(only));
}

/** @param other Folder of the other build. */
export async function compareBuilds(other: string, only: string, systems: Systems, plan: Plan): Promise<Row[]> {
  const stores = [await systems.holdfast(), await systems.holdfast(3, other)];
  const contestants = { load: systems.load(), stores };
  plan.note("filling in the keys …");
  await fillIn(KEYS, VALUE_BYTES, contestants);
  await warmUp(WARM_UP, contestants);
  const rows: Row[] = [];
  for (const workload of workloadsFor(only)) rows.push(await measureRow(workload, contestants, plan));
  return rows;
}
