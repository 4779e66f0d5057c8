// Reads records from a JSON array, from NDJSON, or from indented objects as jq prints them.
import { KvError } from "../../../shared/errors.ts";
import type { Fields } from "../../../shared/json.ts";
import { typeOf } from "../json-types.ts";
import { parseJson } from "../typed-json.ts";
import type { Row } from "./rows.ts";

export function isJson(text: string): boolean {
  return /^(?:[[{]|$)/.test(text.trimStart());
}

export function* jsonRows(text: string): Generator<Row> {
  if (text.trimStart().startsWith("["))
    return yield* parsed("the array", text, (all) =>
      (all as unknown[]).map((one, at) => rowOf(`record ${at + 1}`, one)),
    );
  const lines = text.split(/\r\n?|\n/);
  for (let at = 0; at < lines.length; at++) {
    const [first, place] = [at, `line ${at + 1}`];
    if (lines[at]?.trim() === "") continue;
    // Only the end of the outermost object has no indentation.
    if (lines[at]?.trim() === "{") while (at < lines.length && lines[at]?.trimEnd() !== "}") at++;
    yield* parsed(place, lines.slice(first, at + 1).join("\n"), (one) => [rowOf(place, one)]);
  }
}

function parsed(place: string, text: string, rowsOf: (json: unknown) => Row[]): Row[] {
  try {
    return rowsOf(parseJson(text));
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    return [{ place, problem: error.message }];
  }
}

function rowOf(place: string, json: unknown): Row {
  return typeOf(json) === "object" ? { place, fields: json as Fields } : { place, problem: "not a JSON object" };
}
