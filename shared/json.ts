// Parses text that may not be JSON: a damaged file, or what a user or another program has written.
// Also handles values that may not be what their type says, because a JavaScript program gave them.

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
  return asFields(jsonIn(text));
}

export function asFields(json: unknown): Fields {
  return isObject(json) ? (json as Fields) : {};
}

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

/** `JSON.stringify` with its true type: undefined, a function and a symbol have no JSON. */
export function jsonTextOf(value: unknown): string | undefined {
  return JSON.stringify(value);
}
