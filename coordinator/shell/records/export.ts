// The action export: the plain records of one tenant, in the format that the file's name says. CSV
// reads them twice, because its header needs all fields.
import { csvTexts, jsonTexts, ndjsonTexts } from "../../records/files/write.ts";
import type { Page, PlainRecord } from "../../records/stored-collection.ts";
import type { Reply } from "../command.ts";
import { STANDARD_OUTPUT } from "../commands/import-export.ts";
import { throwIfCancelled, UsageError } from "../failure.ts";
import { countOf, escaped, safeText, truncate } from "../text.ts";
import type { Action } from "./action.ts";
import { learnShape } from "./sample.ts";
import { mentionTenants } from "./tenants.ts";

/** A page becomes one string, and a record can have a MiB. */
const PAGE_RECORDS = 250;
const OTHER_FORMATS = /\.(?:xlsx?|ods|tsv|gz|zip)$/i;

export async function exportRecords(action: Action): Promise<Reply> {
  const { context, collection, words, args } = action;
  const [file = ""] = words;
  const isOutput = STANDARD_OUTPUT.includes(file);
  if (isOutput && context.json) throw new UsageError("--json does not work with -: name a file");
  if (OTHER_FORMATS.test(file))
    throw new UsageError("export cannot write that format", { hint: "use .ndjson, .json or .csv" });
  let records = 0;
  const inexact = new Set<string>();
  async function* pages(): AsyncGenerator<readonly PlainRecord[]> {
    let page: Page | undefined;
    do {
      const after = page?.next;
      page = await context.retry<Page>(() => collection.page({ limit: PAGE_RECORDS, after }));
      throwIfCancelled(context);
      yield page.items;
      records += page.items.length;
      if (!isOutput || !context.isTerminal) context.progress(`export: ${countOf(records, "record")}`);
    } while (page.next !== undefined);
  }
  async function* texts(): AsyncGenerator<string> {
    if (/\.csv$/i.test(file)) yield* csvTexts(pages(), await learnShape(action, Infinity), inexact);
    else yield* /\.json$/i.test(file) ? jsonTexts(pages()) : ndjsonTexts(pages());
  }
  await context.files.write(file, texts(), { replace: "force" in args.options });
  const fields = escaped(truncate([...inexact].join(", "), 200));
  if (inexact.size > 0) context.warn(`Warning: CSV cannot hold each value of ${fields} exactly. JSON can.`);
  if (records === 0) await mentionTenants(action);
  const done = `Exported ${countOf(records, "record")} to ${isOutput ? "standard output" : safeText(file)}.`;
  return {
    lines: isOutput ? [] : [done],
    notes: [...(isOutput ? [done] : []), "An export omits other tenants and expiries, and is not a snapshot."],
    json: { status: "ok", file, records },
  };
}
