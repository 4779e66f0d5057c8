// A column of a file: the type of its field, and what its values prove about their notation.
import { type DateColumn, dateHabitsOf } from "./dates.ts";
import type { FieldType, ReadOptions } from "./rows.ts";

export interface Column extends DateColumn {
  readonly name: string;
  /** Undefined if the collection has no such field. */
  readonly field: FieldType | undefined;
}

/** A record without an id gets one. */
const ID: FieldType = { types: new Set(["text"]), hasOnlyDays: false, isOptional: true };

export function columnOf(
  name: string,
  values: readonly unknown[],
  { types, remarks }: Pick<ReadOptions, "types"> & Partial<ReadOptions>,
): Column {
  const field = name === "id" ? ID : types.field(name, values);
  return {
    name,
    field,
    habits: dateHabitsOf(field && holdsDates(field) ? values : []),
    assume: (assumption) => remarks?.assume(assumption, name),
  };
}

/** Whether all text in the field is a date or a day. */
export function holdsDates({ types, hasOnlyDays }: FieldType): boolean {
  return types.has("text") ? hasOnlyDays : types.has("date");
}
