// What a bound has to know of the sorted values.

export interface Kind {
  /** `dated text` begins with a date in another form than a Date's. */
  readonly type: "booleans" | "numbers" | "dates" | "dated text" | "text";
  /** What the schema does to the case of text. Undefined if that is not known. */
  readonly casing?: "lower" | "upper" | "kept" | undefined;
  /** The field makes text of numbers, so older records may hold those. */
  readonly takesNumbers?: boolean;
}

export function hasCase(value: unknown): value is string {
  return typeof value === "string" && value.toLowerCase() !== value.toUpperCase();
}
