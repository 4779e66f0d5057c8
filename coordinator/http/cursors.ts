// The cursor of a scan, in a form that survives being pasted into a URL. The leader's own ends with
// a key, which can have `&`, `+`, `#` or `%`, and begins with a digit.

const ENCODED = "k";

export function encodeCursor(cursor: string): string {
  return ENCODED + Buffer.from(cursor).toString("base64url");
}

/** Other text is left to the leader, which accepts its own cursors. */
export function decodeCursor(text: string): string {
  return text.startsWith(ENCODED) ? Buffer.from(text.slice(ENCODED.length), "base64url").toString() : text;
}
