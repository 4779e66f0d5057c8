// Finds the problems behind a failed command, and words them for this set-up.

import { type ErrorCode, KvError } from "../../../shared/errors.ts";
import { UNKNOWN_SETUP } from "../../diagnosis/commands.ts";
import { explain, type Explanation } from "../../diagnosis/explain.ts";
import type { Diagnosis, ShellOptions } from "./options.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";

const WITHOUT_LEADER: ReadonlySet<ErrorCode> = new Set(["NO_LEADER", "NOT_LEADER", "NO_CLUSTER"] as const);

export async function explainStatus(
  { cluster, problems = [] }: StatusAnswer,
  options: ShellOptions,
): Promise<Explanation[]> {
  // No advice to grow a cluster without a word about the data beside it.
  const others = problems.some(({ kind }) => kind === "too few nodes") ? await options.otherClusters?.(cluster) : [];
  return await explainAll({ cluster, problems: [...(others ?? []), ...problems] }, options);
}

async function explainAll({ cluster, problems }: Diagnosis, { setupOf }: ShellOptions): Promise<Explanation[]> {
  if (problems.length === 0) return [];
  const setup = (await setupOf?.(cluster)) ?? UNKNOWN_SETUP;
  return problems.map((problem) => explain(problem, setup));
}

/**
 * Empty if the error says all that is known. Never rejects.
 * @param options.surveys Whether to ask the nodes, if the error has no diagnosis.
 */
export async function explainFailure(
  error: unknown,
  options: ShellOptions,
  { surveys }: { readonly surveys: boolean },
): Promise<Explanation[]> {
  if (!(error instanceof KvError)) return [];
  try {
    const { cluster = null, problems } = error.details as Partial<Diagnosis>;
    if (problems) return await explainAll({ cluster, problems }, options);
    const found = surveys && WITHOUT_LEADER.has(error.code) ? await options.survey?.() : undefined;
    return found?.problems.some(({ severity }) => severity === "critical") === true
      ? await explainAll(found, options)
      : [];
  } catch {
    return []; // such as a damaged cluster file, which the next command reports
  }
}
