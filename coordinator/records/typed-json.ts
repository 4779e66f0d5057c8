// Parses the JSON that a user has typed or saved, and refuses what parsing would silently change.
import { badRequest } from "../../shared/errors.ts";
import { type Fields, isObject } from "../../shared/json.ts";

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g;
const MAY_BE_TOO_LARGE = /\d{16}|\d[eE]\+?\d{3}/;

/** @throws KvError BAD_REQUEST */
export function parseJson(text: string): unknown {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw badRequest(`not valid JSON: ${(error as Error).message}`);
  }
  if (MAY_BE_TOO_LARGE.test(text))
    for (const [, digits] of text.matchAll(STRING_OR_NUMBER))
      if (digits !== undefined && !fitsNumber(digits))
        throw badRequest(`the number ${digits.slice(0, 40)} would lose digits: write it as text, in quotes`);
  return value;
}

/** A record, or a patch. @throws KvError BAD_REQUEST */
export function parseFields(text: string): Fields {
  const value = parseJson(text);
  if (isObject(value) && !Array.isArray(value)) return value as Fields;
  throw badRequest('not a JSON object, such as {"name":"Ann"}');
}

/** A fraction may be rounded, and a whole number may not. */
export function fitsNumber(digits: string): boolean {
  const value = Number(digits);
  return /^-?\d{16,}$/.test(digits) ? String(value) === digits : Number.isFinite(value);
}
