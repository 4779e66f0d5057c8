// Parses text that may not be JSON: a damaged file, or what a user or another program has written.

export type Fields = Readonly<Record<string, unknown>>;

/** Undefined if the text is not JSON. */
export function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** None if the text is not a JSON object. */
export function fieldsIn(text: string): Fields {
  const found = jsonIn(text);
  return typeof found === "object" && found !== null ? (found as Fields) : {};
}
