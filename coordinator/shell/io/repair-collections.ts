// Repairs the collections that a command has written directly (raw-writes.ts), before it ends.
import { KvError } from "../../../shared/errors.ts";
import type { Reply, ShellContext } from "../command.ts";
import { messageOf, UsageError } from "../failure.ts";
import type { ParsedCommand } from "../parse.ts";
import { escaped } from "../text.ts";
import type { RawWrites } from "./raw-writes.ts";
import { commandFor, type Target } from "../records/action.ts";

const WARNINGS_MAX = 100;

/** The status is 1 if the command has left an index wrong. */
export async function runAndRepair(
  { command, args }: ParsedCommand,
  context: ShellContext,
  rawWrites: RawWrites,
): Promise<Reply> {
  const reply = await command.run(context, args).catch(async (error: unknown) => {
    // Such as a bad line in a pipe. After other errors, a repair would fail, too.
    if (error instanceof UsageError) await repairCollections(context, rawWrites);
    throw error;
  });
  return (await repairCollections(context, rawWrites)) ? reply : { ...reply, status: 1 };
}

/**
 * Reports on standard error.
 * @returns false if an index is left wrong. A record that is invalid or damaged does not count,
 * because the manual restores such records one at a time.
 */
async function repairCollections(context: ShellContext, rawWrites: RawWrites): Promise<boolean> {
  let isRight = true;
  for (const target of rawWrites.unrepaired) {
    try {
      isRight = (await repair(context, target)) && isRight;
    } catch (error) {
      // The further ones would only wait for the same outage. The runner names them all.
      if (!(error instanceof KvError) || (error.code !== "NOT_FOUND" && error.code !== "NOT_READY")) {
        context.warn(escaped(`The repair of ${nameOf(target)} has stopped: ${messageOf(error)}`));
        return false;
      }
      // NOT_FOUND: the command has deleted the whole collection.
      if (error.code === "NOT_READY") context.warn(escaped(`Not repaired: ${messageOf(error)}.`));
      isRight &&= error.code === "NOT_FOUND";
    }
    rawWrites.repaired(target);
  }
  return isRight;
}

async function repair(context: ShellContext, target: Target): Promise<boolean> {
  const { name, prefix = "", tenant } = target;
  const args = { words: {}, options: { prefix, ...(tenant !== undefined && { tenant }) } };
  // The stage of the command itself stays, for its report.
  const reply = await context.records({ ...context, reached: () => {} }, { name, action: "repair", words: [], args });
  const { lines, notes = [], status } = reply;
  const rest = status === 0 ? [] : [...lines, ...notes];
  context.warn([escaped(`Repaired the indexes of ${nameOf(target)}.`), ...rest].join("\n"));
  return !hasDuplicate(reply);
}

function hasDuplicate({ json }: Reply): boolean {
  const { problems } = json as { readonly problems: readonly { readonly kind: string }[] };
  return problems.some(({ kind }) => kind === "duplicate");
}

/** For a command that could not repair, because it was interrupted or has lost the cluster. */
export function repairWarnings({ unrepaired }: RawWrites): string[] {
  const warnings = unrepaired
    .slice(0, WARNINGS_MAX)
    .map((target) =>
      escaped(`Warning: ${nameOf(target)} may have wrong indexes. Run ${commandFor(target, "repair")}.`),
    );
  return unrepaired.length > WARNINGS_MAX ? [...warnings, "Further collections need a repair, too."] : warnings;
}

function nameOf({ prefix = "", name }: Target): string {
  return prefix + name;
}
