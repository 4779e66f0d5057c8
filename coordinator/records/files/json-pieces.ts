// Parses a large JSON document in pieces, so that the caller can check the heap in between.
// `JSON.parse` cannot be stopped, and its result can take twenty times the text.
import { badRequest, KvError } from "../../../shared/errors.ts";
import { parseJson } from "../typed-json.ts";

const WHOLE_CHARS_MAX = 64 * 1024;
/** The records are in an array, or in an array that one object wraps. */
const SPLIT_LEVELS = 2;
const KEY = /^\s*("[^"\\]*(?:\\.[^"\\]*)*")\s*:/;

/**
 * @param check Gets the length of the array or object that is growing. It may throw.
 * @throws KvError BAD_REQUEST
 */
export function parseInPieces(text: string, check: (members: number) => void): unknown {
  let checkedAt = 0;
  const parse = (start: number, end: number, level: number): unknown => {
    const json = text.slice(start, end);
    const bracket =
      json.length > WHOLE_CHARS_MAX && level < SPLIT_LEVELS ? /^\s*([[{])\s*[^\s\]}]/.exec(json)?.[1] : "";
    if (!bracket) return parsePiece(json, start);
    const members: unknown[] = [];
    let from = text.indexOf(bracket, start);
    do {
      const to = endOfMember(text, ++from);
      if (to >= end) throw badRequest(`not valid JSON: the ${bracket} after position ${start} is never closed`);
      if (bracket === "[") members.push(parse(from, to, level + 1));
      else {
        const [head, key] = KEY.exec(text.slice(from, to)) ?? [];
        if (head === undefined || key === undefined) throw badRequest(`not valid JSON: no key at position ${from}`);
        members.push([parsePiece(key, from), parse(from + head.length, to, level + 1)]);
      }
      from = to;
      if (from - checkedAt < WHOLE_CHARS_MAX) continue;
      checkedAt = from;
      check(members.length);
    } while (text[from] === ",");
    if (text.slice(from, end).trimEnd() !== (bracket === "[" ? "]" : "}"))
      throw badRequest(`not valid JSON: unexpected text at position ${from}`);
    return bracket === "[" ? members : Object.fromEntries(members as [string, unknown][]);
  };
  return parse(0, text.length, 0);
}

/** Whether nothing follows the object with which the text begins. It need not be valid. */
export function isOneObject(text: string): boolean {
  let at = text.search(/\S/);
  if (text[at] !== "{") return false;
  do at = endOfMember(text, at + 1);
  while (text[at] === ",");
  return text.slice(at).trimEnd() === "}";
}

/** The next comma or closing bracket at this depth, or the end of the text. */
function endOfMember(text: string, start: number): number {
  let depth = 0;
  let isQuoted = false;
  for (let at = start; at < text.length; at++) {
    const char = text[at];
    if (char === '"') isQuoted = !isQuoted;
    else if (isQuoted) at += char === "\\" ? 1 : 0;
    else if (char === "[" || char === "{") depth++;
    else if (char === "]" || char === "}" ? depth-- === 0 : char === "," && depth === 0) return at;
  }
  return text.length;
}

function parsePiece(json: string, start: number): unknown {
  try {
    return parseJson(json);
  } catch (error) {
    if (start === 0 || !(error instanceof KvError)) throw error;
    throw badRequest(`the value at position ${start}: ${error.message}`);
  }
}
