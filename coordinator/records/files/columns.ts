// A column of a file: the type of its field, and what its values prove about their notation.
import { type Column, provesOwnNotation } from "./cells.ts";
import { dateHabitsOf } from "./dates.ts";
import { ownDateForms } from "./own-notation.ts";
import { type FieldType, holdsDates, type ReadOptions } from "./rows.ts";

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
    hasOwnNotation: field?.outputOf !== undefined && values.some((value) => provesOwnNotation(value, field)),
    ownDateForms: field && holdsDates(field) ? ownDateForms(values, field) : new Set(),
    assume: (assumption) => remarks?.assume(assumption, name),
  };
}
