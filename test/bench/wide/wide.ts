// `--only wide`: times every interface beside its peer, with small and large inputs, to show where
// Holdfast is furthest behind.
//
// Each row checks its answers. A row that fails is reported as broken, and the others still run.
import { mustBeZero, type Report, type Row, type Single } from "../report/figures.ts";
import { timesAsLong, WIDE_PREFIX } from "../report/wide-table.ts";
import { inRounds, type Plan, rowsOf } from "../rounds.ts";
import type { Systems } from "../systems/systems.ts";
import { backupTask, exportTask, getTask, importTasks, shellTasks } from "./commands.ts";
import { DataSet, FEW } from "./data.ts";
import { type Interfaces, startInterfaces } from "./interfaces.ts";
import { libraryTasks } from "./library.ts";
import { dbsizeTask, portTasks } from "./port.ts";
import { restTasks } from "./rest.ts";
import { type Task, timeTurn } from "./task.ts";

/** With so many rows, a warm-up cannot wait until V8's compiler is quiet. */
const WARM_UP_TURNS = 4;
/**
 * A disturbed turn is repeated only while the run has taken less than this many turns for each
 * round and row. With the default flags, that is 7 minutes for all rows.
 */
const REPEATING_TURNS_MAX = 6;

type Results = Pick<Report, "rows" | "singles">;

export async function wide(systems: Systems, keys: number, plan: Plan): Promise<Partial<Report>> {
  await using interfaces = await startInterfaces(systems, plan.note);
  return { ...(await measureTasks(tasksOf(interfaces, new DataSet(keys)), plan)), versions: interfaces.versions };
}

/** The first rows depend on the number of keys, so those that add keys follow them. */
export function tasksOf(interfaces: Interfaces, data: DataSet): Task[] {
  const { library, rest, port, adminTool, scriptTool } = interfaces;
  const afterFill = (keys: readonly string[], { name, prepare }: Task): Task => ({
    name,
    prepare: () => interfaces.fill(keys).then(prepare),
  });
  return [
    afterFill(data.keys.slice(0, FEW), backupTask(adminTool, FEW)),
    afterFill(data.keys.slice(FEW), backupTask(adminTool, data.keys.length)),
    exportTask(adminTool, data),
    dbsizeTask(port, data),
    getTask(adminTool),
    ...libraryTasks(library, data),
    ...restTasks(rest, data),
    ...shellTasks(scriptTool, data),
    ...importTasks(scriptTool, data),
    ...portTasks(port, data),
  ];
}

/** @returns the rows, with the worst ratio first */
export async function measureTasks(tasks: readonly Task[], plan: Plan): Promise<Results> {
  const rows: Row[] = [];
  const singles: Single[] = [];
  const beganMs = performance.now();
  for (const [index, task] of tasks.entries()) {
    const elapsedMs = performance.now() - beganMs;
    const isLate = elapsedMs >= (index + 1) * plan.rounds * plan.measureMs * REPEATING_TURNS_MAX;
    plan.note(`row ${index + 1} of ${tasks.length}, after ${Math.round(elapsedMs / 1_000)} s: ${task.name}`);
    try {
      rows.push(...(await measureTask(task, { ...plan, keepsDisturbed: isLate })));
    } catch (error) {
      const { message } = error as Error;
      plan.note(`${task.name} · FAILED · ${message}`);
      singles.push({ ...mustBeZero(task.name, 1, "failure"), note: message });
    }
  }
  return { rows: rows.toSorted((a, b) => timesAsLong(b) - timesAsLong(a)), singles };
}

async function measureTask({ name, prepare }: Task, plan: Plan): Promise<Row[]> {
  const sides = await prepare();
  const turns = { ...plan, warmUpMs: WARM_UP_TURNS * plan.measureMs, compilingMsMax: 0 };
  return rowsOf(await inRounds(sides, async (side, ms) => [[WIDE_PREFIX + name, await timeTurn(side, ms)]], turns));
}
