// The action import. It only inserts: a row that meets a stored record is named and skipped. If
// that record equals the row, an earlier run has stored it, so a file with ids can be run again.
import { KvError } from "../../../shared/errors.ts";
import { jsonIn } from "../../../shared/json.ts";
import { quotedKey } from "../../../shared/text.ts";
import type { Conflict } from "../../records/conflicts.ts";
import { isSameButForDefaults } from "../../records/schema/defaults.ts";
import type { Reply } from "../command.ts";
import { agree } from "../commands/delete-prefix.ts";
import { throwIfCancelled } from "../failure.ts";
import { countOf, escaped, safeText } from "../text.ts";
import type { Action } from "./action.ts";
import { type ImportPlan, planImport } from "./import-plan.ts";
import type { PlannedRow } from "./planned-rows.ts";
import { noteMissingSchema } from "./schema.ts";
import { mentionTenants } from "./tenants.ts";

interface Totals {
  imported: number;
  unchanged: number;
  readonly duplicates: { readonly place: string; readonly index: string }[];
}

export async function importRecords(action: Action): Promise<Reply> {
  const { context } = action;
  const [file = ""] = action.words;
  const source = file === "-" ? "standard input" : safeText(file);
  const plan = await planImport(action, source);
  await agreeFirst(action, plan);
  const totals: Totals = { imported: 0, unchanged: 0, duplicates: [] };
  let done = 0;
  for (const batch of plan.rows.takeBatches()) {
    const report = { text: interruptedText(plan, batch, totals), json: { imported: totals.imported } };
    context.reached({ writes: true, isBegun: true, report });
    throwIfCancelled(context);
    await storeBatch(action, source, batch, totals);
    done += batch.length;
    context.progress(`import: ${done} of ${countOf(plan.rows.length, "record")}`);
  }
  const { imported, unchanged, duplicates } = totals;
  const lines = [
    `Imported ${countOf(imported, "record")} from ${source}.`,
    ...(unchanged > 0 ? [`Found ${countOf(unchanged, "record")} already stored.`] : []),
    ...(duplicates.length > 0 ? [`Skipped ${countOf(duplicates.length, "duplicate")}.`] : []),
  ];
  return { lines, json: { status: "ok", file, ...totals }, status: duplicates.length > 0 ? 1 : 0 };
}

/** Rows without an id can only be those of an earlier run if the collection has records. */
async function agreeFirst(action: Action, { rows, withoutId, hasDoubts }: ImportPlan): Promise<void> {
  const { context, target, collection, args } = action;
  noteMissingSchema(action);
  if (rows.length === 0) return;
  const hasRecords = await context.retry(() => collection.hasRecords());
  if (!hasRecords) {
    if (target.tenant === undefined) await mentionTenants(action);
    else context.warn(escaped(`Note: the tenant ${quotedKey(target.tenant)} has no records in ${target.name} yet.`));
  }
  const mayDouble = hasRecords && withoutId > 0;
  const doubling = `a second import doubles the ${countOf(withoutId, "row")} without an id.`;
  if (withoutId > 0) context.warn(`${mayDouble ? "Warning" : "Note"}: ${doubling}`);
  if (hasDoubts || mayDouble) await agree(context, args, "import the records in spite of these warnings");
}

async function conflictOf(
  collection: Action["collection"],
  { record, given }: PlannedRow,
): Promise<Conflict | undefined> {
  const conflict = await collection.conflicts.withStored(record, collection.limits);
  if (conflict?.index !== "id" || conflict.isEqual || !collection.schema) return conflict;
  const stored = await collection.read(record.id);
  return { index: "id", isEqual: isSameButForDefaults(jsonIn(stored?.text ?? ""), record, given) };
}

function interruptedText({ withoutId }: ImportPlan, batch: readonly PlannedRow[], { imported }: Totals): string {
  const [first, last] = [batch[0]?.place, batch.at(-1)?.place];
  const stored = `It has stored ${countOf(imported, "record")} before ${first}, and perhaps some up to ${last}.`;
  return `${stored} ${withoutId === 0 ? "You can run it again." : "Remove those from the file before you run it again."}`;
}

async function storeBatch(
  { context, collection }: Action,
  source: string,
  batch: readonly PlannedRow[],
  totals: Totals,
): Promise<void> {
  let waiting = batch;
  let isSent = false;
  const dropStored = async (): Promise<boolean> => {
    const conflicts = await Promise.all(waiting.map((row) => conflictOf(collection, row)));
    for (const [at, { place }] of waiting.entries()) {
      const { index, isEqual } = conflicts[at] ?? {};
      if (isEqual) totals[isSent ? "imported" : "unchanged"]++;
      else if (index !== undefined) {
        totals.duplicates.push({ place, index });
        context.warn(`${source}, ${place}: skipped, because a stored record has the same ${index}`);
      }
    }
    waiting = waiting.filter((_, at) => conflicts[at] === undefined);
    return conflicts.some(Boolean);
  };
  const insert = async (): Promise<void> => {
    isSent = true;
    try {
      await collection.records.insertMany(
        waiting.map(({ record }) => record),
        collection.limits,
      );
    } catch (error) {
      // The application has just stored a duplicate.
      if (!(error instanceof KvError && error.code === "CONDITION_FAILED" && (await dropStored()))) throw error;
      await insert();
    }
  };
  await context.retry(() => dropStored().then(insert));
  totals.imported += waiting.length;
}
