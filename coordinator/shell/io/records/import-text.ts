// Reads the whole file of an import into memory, as text.
import { isAscii } from "node:buffer";
import { RECORDS_IMPORT_BYTES_MAX } from "../../../../shared/limits.ts";
import { type Remarks, shown } from "../../../records/files/remarks.ts";
import { throwIfCancelled, UsageError } from "../../failure.ts";
import { wholeText } from "../../import/decode-lines.ts";
import { sizeText } from "../../text.ts";
import type { Action } from "./action.ts";
import type { Heap } from "./heap.ts";

export const NOTHING = "(nothing was stored)";

/** @param source What messages call the file. @throws UsageError */
export async function readText(action: Action, source: string, remarks: Remarks, heap: Heap): Promise<string> {
  const bytes = await readBytes(action, source);
  if (!heap.hasRoom(2 * bytes.length)) checkRoom(heap, source, heapBytesOf(bytes));
  const { text, isGuess } = await wholeText(bytes).catch((error: unknown) => {
    if (!(error instanceof UsageError)) throw error;
    const hint = error.hint.replace(/import -$/, `records ${action.collection.name} $&`);
    throw new UsageError(`${source}${error.message} ${NOTHING}`, { hint });
  });
  if (isGuess) showGuess(text, remarks);
  return text;
}

async function readBytes({ context, words: [file = ""] }: Action, source: string): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of context.files.chunks(file)) {
    throwIfCancelled(context);
    chunks.push(chunk);
    bytes += chunk.length;
    // UTF-16 needs twice the bytes for the same text, and only its byte-order marks begin so.
    const bytesMax = RECORDS_IMPORT_BYTES_MAX * ((chunks[0]?.[0] ?? 0) >= 0xfe ? 2 : 1);
    if (bytes > bytesMax) throw tooLarge(source, sizeText(bytesMax));
    context.progress(`import: read ${sizeText(bytes)}`);
  }
  return Buffer.concat(chunks);
}

/** What the text will take at least. One character beyond Latin-1 makes all take two bytes. */
function heapBytesOf(bytes: Uint8Array): number {
  if (isAscii(bytes)) return bytes.length;
  if ((bytes[0] ?? 0) >= 0xfe) return bytes.length / 2; // UTF-16
  let [characters, width] = [0, 1];
  for (const byte of bytes) {
    if (byte < 0x80 || byte >= 0xc0) characters += byte >= 0xf0 ? 2 : 1;
    if (byte >= 0xc4) width = 2;
  }
  return characters * width;
}

/** Other code pages have the same bytes, so only the user can tell. They differ most in letters. */
function showGuess(text: string, remarks: Remarks): void {
  const { index = 0 } = /[À-ÿ]/.exec(text) ?? /\P{ASCII}/u.exec(text) ?? {};
  const near = text.slice(Math.max(0, index - 20), index + 20).split(/[,;"\t\r\n]/);
  const cell = near.find((part) => part.includes(text.charAt(index))) ?? "";
  const place = `line ${text.slice(0, index).split(/\r\n?|\n/).length}`;
  remarks.doubt(`the text is read as Windows-1252. If ${shown(cell)} is wrong, save the file as UTF-8`, place);
}

export function tooLarge(source: string, limit: string): UsageError {
  return new UsageError(`${source} has more than ${limit} ${NOTHING}`, { hint: "split it" });
}

/** @throws UsageError */
export function checkRoom(heap: Heap, source: string, bytes: number): void {
  if (heap.hasRoom(bytes)) return;
  const mebibytes = Math.round(heap.bytesMax / 2 ** 20);
  throw new UsageError(`${source} is too large to check in Node.js's heap of ${mebibytes} MiB ${NOTHING}`, {
    hint: `split it, or raise the heap, as with NODE_OPTIONS=--max-old-space-size=${2 * mebibytes}`,
  });
}
