// The actions update and delete. Without a schema, an update that the application may fail to read
// needs the user's consent.
import { type Fields, fieldsIn } from "../../../shared/json.ts";
import { quotedKey } from "../../../shared/text.ts";
import { cascadeWarning } from "../../records/cascades.ts";
import { changeText, type RiskyChange, riskyChanges, typeOf } from "../../records/json-types.ts";
import { parseFields } from "../../records/typed-json.ts";
import type { Reply } from "../command.ts";
import { agree } from "../commands/delete-prefix.ts";
import { messageOf, UsageError } from "../failure.ts";
import { escaped } from "../text.ts";
import { type Action, commandFor } from "./action.ts";
import { noRecord, recordReply } from "./read.ts";
import { learnShape } from "./sample.ts";
import { checkPatch, noteMissingSchema, typedFields } from "./schema.ts";

/** The records with which a field is compared that the updated one lacks. */
const SAMPLE_RECORDS = 1_000;

export async function update(action: Action): Promise<Reply> {
  const { context, target, collection, words } = action;
  const [id = "", json = ""] = words;
  const patch = typedFields(action, patchIn(json));
  if ("id" in patch && patch["id"] !== id) throw new UsageError("an id cannot change", { hint: "leave it out" });
  const stored = await collection.read(id);
  if (!stored) throw noRecord(target, quotedKey(id));
  const before = { ...fieldsIn(stored.text), id };
  if (collection.schema) checkPatch(action, before, patch);
  else await agreeToRisks(action, before, patch);
  beginWrite(action, id);
  const record = await collection.records.update(id, patch, { ignoreUndefined: false, ...collection.limits });
  if (!record) throw noRecord(target, quotedKey(id));
  noteMissingSchema(action);
  return { intro: escaped(`Updated ${quotedKey(id)}.`), ...recordReply(context, record) };
}

export async function deleteRecord(action: Action): Promise<Reply> {
  const [id = ""] = action.words;
  beginWrite(action, id);
  const { found } = await action.collection.records.delete(id, action.collection.limits);
  if (!found) throw noRecord(action.target, quotedKey(id));
  const warning = cascadeWarning(action.target.name);
  if (warning !== undefined) action.context.warn(`Warning: ${warning}`);
  return { lines: [escaped(`Deleted ${quotedKey(id)}.`)], json: { status: "ok", id } };
}

export function beginWrite({ context, target }: Action, id: string): void {
  context.reached({ writes: true, report: { text: `Check with ${commandFor(target, "get", id)}.` } });
}

function patchIn(json: string): Fields {
  try {
    return parseFields(json);
  } catch (error) {
    throw new UsageError(messageOf(error), { hint: json.includes('"') ? "" : `use quotes, as in '{"name":"Ann"}'` });
  }
}

async function agreeToRisks(action: Action, before: Fields, patch: Fields): Promise<void> {
  const risks = [...riskyChanges(before, { ...before, ...patch }), ...(await riskyAdditions(action, before, patch))];
  if (risks.length > 0)
    await agree(action.context, action.args, escaped(`make an update that ${risks.map(changeText).join(", and ")}`));
}

/** @throws UsageError for a path or an operator of MongoDB, which would become a field */
async function riskyAdditions(action: Action, before: Fields, patch: Fields): Promise<RiskyChange[]> {
  const added = Object.entries(patch).filter(([field]) => !Object.hasOwn(before, field));
  if (added.length === 0) return [];
  const shape = await learnShape(action, SAMPLE_RECORDS);
  for (const [field] of added.filter(([name]) => !shape.fields.has(name))) {
    if (/^\$|[.[]/.test(field))
      throw new UsageError(`${quotedKey(field)} is not a field`, {
        hint: "give top-level fields with their whole values",
      });
    action.context.warn(escaped(`Warning: ${quotedKey(field)} is a new field.`));
  }
  return added.flatMap(([field, value]) => {
    const [from] = shape.otherTypes(field, value);
    return from === undefined ? [] : [{ field, from, to: typeOf(value) }];
  });
}
