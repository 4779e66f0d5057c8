// Process warnings, each of which is emitted once. A call gives the right result, or throws before
// it writes, so a warning is no answer to a wrong call. Add one only for a state that no call has
// caused, such as a damaged disk.

import { quotedKey } from "../../text.ts";

/** The topics and codes that this process has had. */
export const warned = new Set<string>();

/** Warns once per topic and process. */
export function warnOnce(topic: string, text: string): void {
  if (warned.has(topic)) return;
  warned.add(topic);
  process.emitWarning(`holdfast: ${topic} ${text}`);
}

/**
 * Warns once per kind of mistake and process.
 * @param code Names the kind, for `warning.code` and `node --disable-warning`: `HOLDFAST_…`.
 * @param text Names the call and the remedy. It goes to logs, so it has no keys or values.
 */
export function warnWithCode(code: string, text: string): void {
  emitOnce(code, text, code);
}

/** As `warnWithCode`, but once for each collection, so that one does not hide another's mistake. */
export function warnOfCollection(collection: string, code: string, text: string): void {
  emitOnce(`${code} ${collection}`, `in the collection ${quotedKey(collection)}, ${text}`, code);
}

function emitOnce(topic: string, text: string, code: string): void {
  if (warned.has(topic)) return;
  warned.add(topic);
  process.emitWarning(`holdfast: ${text}`, { code });
}
