// The list of applications that the shell and REST show: the table from the cluster state, joined
// with the sizes and rates that the nodes report. The list must work while those cannot be had.

import { KvError } from "../../errors.ts";
import { checkName } from "../../model/applications.ts";
import type { AppRow, AppRows } from "../answers/applications.ts";
import type { AnswerTo, CoordinatorMessage } from "../client-messages.ts";

interface Leader {
  call<Op extends CoordinatorMessage["op"]>(message: CoordinatorMessage & { readonly op: Op }): Promise<AnswerTo<Op>>;
}

/** @throws KvError */
export async function appRows(leader: Leader): Promise<AppRows> {
  const { apps } = await leader.call<"apps">({ op: "apps" });
  if (apps.length === 0) return { apps: [] };
  const stats = await leader.call<"appstats">({ op: "appstats", fresh: true }).catch((error: unknown) => {
    if (!(error instanceof KvError)) throw error;
    return { apps: [], notes: [`sizes and rates are missing: ${error.message}`] };
  });
  const statsOf = new Map(stats.apps.map((row) => [row.app, row]));
  const rows = apps.map((listed): AppRow => {
    const found = statsOf.get(listed.app);
    const { keys = null, bytes = null, exact = false, writesPerSecond = null, readsPerSecond = null } = found ?? {};
    return { ...listed, keys, bytes, exact, writesPerSecond, readsPerSecond };
  });
  return { apps: rows, ...(stats.notes && { notes: stats.notes }) };
}

/** @throws KvError NO_SUCH_APP, BAD_REQUEST */
export function appNamed<Row extends { readonly app: string }>(apps: readonly Row[], name: string): Row {
  checkName(name, "an application");
  const found = apps.find(({ app }) => app === name);
  if (!found) throw new KvError("NO_SUCH_APP", `there is no application ${name}; list them with: apps`);
  return found;
}
