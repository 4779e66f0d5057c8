// The names under which live lists subscribe, and those that a change touches (I13).
//
// A subject is a key without its tenant: that of a record, or the partition of a group. A group has
// the index number 0, so it is known before any read, and stays the same if its index is rebuilt.
import { type Fields, fieldsIn } from "../../../json.ts";
import type { WatchedChange } from "../../../protocol/client-messages.ts";
import type { StandardSchema } from "../../values/schema.ts";
import { type DeclaredIndex, groupsOf, recordKey, recordPrefix } from "../model/format.ts";
import { prefixOf } from "../queries/ranges.ts";
import { otherSpellings } from "../values/spellings.ts";

/** Includes the groups of converted values, which the query reads while its own are empty. */
export function subjectsOfQuery(schema: StandardSchema, index: DeclaredIndex, choices: readonly Fields[]): string[] {
  const spellings = choices.flatMap((values) => [values, ...otherSpellings(schema, index.by, values)]);
  return spellings.flatMap((values) => groupSubjects(values, index));
}

export function subjectOfRecord(id: string): string {
  return recordKey("", id).key;
}

/** An edit of a field that is not indexed changes no entry, so a record names its groups, too. */
export function subjectsOfChange({ key, value }: WatchedChange, indexes: readonly DeclaredIndex[]): string[] {
  if (!key.startsWith(recordPrefix(""))) return [prefixOf(key).replace(/\.\d+:/, ".0:")];
  if (typeof value !== "string") return [key];
  const fields = fieldsIn(value);
  return [key, ...indexes.flatMap((index) => groupSubjects(fields, index))];
}

function groupSubjects(fields: Fields, index: DeclaredIndex): string[] {
  return groupsOf("", fields, { ...index, number: 0, ready: true });
}
