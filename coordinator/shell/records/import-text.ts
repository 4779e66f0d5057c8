// Reads the whole file of an import into memory, as text.
import { RECORDS_IMPORT_CHARS_MAX } from "../../../shared/limits.ts";
import { FileAccessError } from "../../../shared/usage-error.ts";
import { throwIfCancelled, UsageError } from "../failure.ts";
import { textsOf } from "../import/decode-text.ts";
import { countOf } from "../text.ts";
import type { Action } from "./action.ts";
import type { Heap } from "./heap.ts";

export const NOTHING = "(nothing was stored)";

/** One such character makes V8 use two bytes for each character of a string. */
const BEYOND_LATIN_1 = /[\u0100-\uffff]/;

/** @param source What messages call the file. @throws UsageError */
export async function readText(action: Action, source: string, heap: Heap): Promise<string> {
  const texts: string[] = [];
  let chars = 0;
  let bytesPerChar = 1;
  for await (const text of textsIn(action, source)) {
    throwIfCancelled(action.context);
    texts.push(text);
    chars += text.length;
    if (chars > RECORDS_IMPORT_CHARS_MAX) throw tooLarge(source, countOf(RECORDS_IMPORT_CHARS_MAX, "character"));
    if (BEYOND_LATIN_1.test(text)) bytesPerChar = 2;
    checkRoom(heap, source, chars * bytesPerChar); // for the joined text
    action.context.progress(`import: read ${countOf(chars, "character")}`);
  }
  return texts.join("");
}

async function* textsIn({ context, target, words: [file = ""], args }: Action, source: string): AsyncGenerator<string> {
  try {
    yield* textsOf(context.files.chunks(file), { command: `records ${target.name} import -`, options: args.options });
  } catch (error) {
    if (!(error instanceof UsageError) || error instanceof FileAccessError) throw error;
    throw new UsageError(`${source}${error.message} ${NOTHING}`, { hint: error.hint });
  }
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
