// The part of a restore that installs the backup's applications, with the hashes of their tokens.
//
// No revoked token may come back. So it is always the newest table, and it is only installed once,
// in a replacement cluster that has no applications. From then on, that cluster knows better than
// the backup, as the original one does.
import { KvError } from "../../../shared/errors.ts";
import type { Application } from "../../../shared/model/applications.ts";
import { checkFitsLine, isSameTable } from "../../../shared/protocol/applications/application-transfer.ts";
import type { SavedApplications } from "../../backup/snapshot.ts";
import type { ShellContext } from "../command.ts";
import { countOf } from "../text.ts";

export interface ApplicationsPlan {
  /** Empty if nothing is installed. */
  readonly install: readonly Application[];
  /** Why the backup's applications are not installed, if they differ from those of the cluster. */
  readonly notes: readonly string[];
}

/** Writes nothing. @throws KvError if the cluster cannot have these applications */
export async function planApplications(
  context: ShellContext,
  saved: SavedApplications | undefined,
  isOtherCluster: boolean,
): Promise<ApplicationsPlan> {
  if (saved === undefined || saved.applications.length === 0) return { install: [], notes: [] };
  const { applications: present = [], hasImported = false } = await context.call<"exportapps">({ op: "exportapps" });
  if (isSameTable(present, saved.applications)) return { install: [], notes: [] };
  if (present.length === 0 && isOtherCluster && !hasImported) {
    checkFitsLine(saved.applications, await context.valueBytesMax());
    return { install: saved.applications, notes: [] };
  }
  const why = present.length === 0 ? "this cluster has removed them" : "this cluster has its own";
  return { install: [], notes: [`The backup's applications are not restored: ${why}.`] };
}

/** Call it after the keys, so that no application connects to a part of its data. */
export async function installApplications(context: ShellContext, { install }: ApplicationsPlan): Promise<void> {
  if (install.length === 0) return;
  try {
    await context.retry(() => context.call<"importapps">({ op: "importapps", applications: install }));
  } catch (error) {
    if (!(error instanceof KvError) || error.outcome === "unknown") throw error;
    // The status of most refusals says that nothing was written.
    throw new Error(`the keys are restored, but not the applications: ${error.message}`);
  }
}

export function applicationsLines({ install }: ApplicationsPlan, isDryRun: boolean): readonly string[] {
  if (install.length === 0) return [];
  const tokens = install.reduce((sum, application) => sum + application.tokens.length, 0);
  const what = `${countOf(install.length, "application")} with ${countOf(tokens, "token")}`;
  return [`${isDryRun ? "Would restore" : "Restored"} ${what}.`];
}
