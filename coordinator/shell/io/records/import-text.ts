// Reads the whole file of an import into memory, as text.
import { RECORDS_IMPORT_BYTES_MAX } from "../../../../shared/limits.ts";
import { type Remarks, shown } from "../../../records/files/remarks.ts";
import { throwIfCancelled, UsageError } from "../../failure.ts";
import { wholeText } from "../../import/decode-lines.ts";
import { sizeText } from "../../text.ts";
import type { Action } from "./action.ts";

export const NOTHING = "(nothing was stored)";

/** @param source What messages call the file. @throws UsageError */
export async function readText(action: Action, source: string, remarks: Remarks): Promise<string> {
  const { text, isGuess } = await wholeText(await readBytes(action, source)).catch((error: unknown) => {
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
