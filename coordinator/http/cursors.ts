// The cursor of a scan, in a form that survives being pasted into a URL. The leader's own ends with
// a key, which can have `&`, `+`, `#` or `%`, and begins with a digit.

const ENCODED = "k";
const URL_SAFE = /^[\w.~:-]*$/;

/** A safe one stays as it is, so that it also works at a coordinator of an earlier release. */
export function encodeCursor(cursor: string): string {
  return URL_SAFE.test(cursor) ? cursor : ENCODED + Buffer.from(cursor).toString("base64url");
}

/** The leader refuses any other text. */
export function decodeCursor(text: string): string {
  return text.startsWith(ENCODED) ? Buffer.from(text.slice(ENCODED.length), "base64url").toString() : text;
}
