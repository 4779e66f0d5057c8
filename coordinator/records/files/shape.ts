// Learns from stored records which fields they have, and of which types. That stands in for the
// application's schema.
import type { Fields } from "../../../shared/json.ts";
import { RECORDS_FIELDS_MAX } from "../../../shared/limits.ts";
import { accepts, type JsonType, typeOf } from "../json-types.ts";
import type { FieldType, FieldTypes } from "./rows.ts";

export const DAY = /^\d{4}-\d\d-\d\d$/;
const UNPADDED = /^[1-9]\d*$/;

interface FieldShape {
  readonly types: Set<JsonType>;
  /** How many records have the field. */
  records: number;
  hasOnlyDays: boolean;
  /** The length of a text such as 01234, whose zeros spreadsheets drop. 0 if there is none. */
  paddedDigits: number;
  /** The length of the shortest text of digits without a leading zero. */
  fewestDigits: number;
}

export class Shape implements FieldTypes {
  /** In the order in which they first appear. */
  readonly fields = new Map<string, FieldShape>();
  records = 0;

  learn(record: Fields): void {
    this.records++;
    for (const [name, value] of Object.entries(record)) {
      if (!this.fields.has(name) && this.fields.size < RECORDS_FIELDS_MAX)
        this.fields.set(name, {
          types: new Set(),
          records: 0,
          hasOnlyDays: true,
          paddedDigits: 0,
          fewestDigits: Infinity,
        });
      const field = this.fields.get(name);
      if (!field) continue;
      field.records++;
      field.types.add(typeOf(value));
      if (typeof value !== "string") continue;
      field.hasOnlyDays &&= DAY.test(value);
      if (/^0\d+$/.test(value)) field.paddedDigits = value.length;
      if (UNPADDED.test(value)) field.fewestDigits = Math.min(field.fewestDigits, value.length);
    }
  }

  get names(): string[] {
    return [...this.fields.keys()];
  }

  field(name: string): FieldType | undefined {
    const field = this.fields.get(name);
    return field && { ...field, isOptional: this.isOptional(name) };
  }

  isOptional(name: string): boolean {
    return (this.fields.get(name)?.records ?? 0) < this.records;
  }

  /** The types that the records have in a field, if the value has none of them. */
  otherTypes(name: string, value: unknown): JsonType[] {
    const [held, given] = [[...(this.fields.get(name)?.types ?? [])], typeOf(value)];
    return held.some((type) => accepts(type, given)) ? [] : held;
  }

  /** How a new record differs from those that were learned. The schema may still accept it. */
  *doubtsAbout(record: Fields): Generator<string> {
    if (this.records === 0) return;
    for (const name of this.fields.keys())
      if (!Object.hasOwn(record, name) && !this.isOptional(name))
        yield `${name} is missing, unlike in the stored records`;
    for (const [name, value] of Object.entries(record)) {
      const [field, held] = [this.fields.get(name), this.otherTypes(name, value)];
      if (!field) yield `${name} is not a field of the stored records`;
      else if (held.length > 0) yield `${name} has the type ${typeOf(value)}, not ${held.join(" or ")}`;
      else if (typeof value === "string" && isTooShort(value, field)) yield `${name} may have lost its leading zeros`;
    }
  }
}

function isTooShort(text: string, { paddedDigits, fewestDigits }: FieldShape): boolean {
  return UNPADDED.test(text) && text.length < Math.min(paddedDigits, fewestDigits);
}
