// Finds the objects of a JSON file: in an array, in NDJSON, indented as jq prints them, or in a
// list that one object wraps.
import { KvError } from "../../../shared/errors.ts";
import { asFields, type Fields } from "../../../shared/json.ts";
import { shellWord } from "../../../shared/text.ts";
import { typeOf } from "../json-types.ts";
import { isOneObject, parseInPieces } from "./json-pieces.ts";
import type { FieldNames } from "./names.ts";
import { shown } from "./remarks.ts";
import type { ReadOptions, Row } from "./rows.ts";

export function* documentsIn(text: string, names: FieldNames, options: ReadOptions): Generator<Row> {
  const parsed = (place: string, json: string, rowsOf: (value: unknown) => Iterable<Row>): Iterable<Row> => {
    try {
      return rowsOf(parseInPieces(json, options.checkHeap));
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      return [{ place, problem: error.message }];
    }
  };
  if (text.trimStart().startsWith("[")) return yield* parsed("the array", text, (all) => listRows(all as unknown[]));
  if (isOneObject(text)) {
    const place = `line ${text.slice(0, text.indexOf("{")).split(/\r\n?|\n/).length}`;
    return yield* parsed(place, text.trim(), (only) => unwrapped(place, only as Fields, names, options));
  }
  for (const [line, json] of objectTexts(text)) {
    const place = `line ${line}`;
    yield* parsed(place, json, (one) => [rowOf(place, one)]);
  }
}

function* objectTexts(text: string): Generator<readonly [line: number, json: string]> {
  let number = 0;
  let indented: { readonly line: number; readonly start: number } | undefined;
  for (const { 1: line = "", index } of text.matchAll(/([^\r\n]*)(?:\r\n?|\n|$)/g)) {
    number++;
    if (indented) {
      // Only the end of the outermost object has no indentation.
      if (line.trimEnd() !== "}") continue;
      yield [indented.line, text.slice(indented.start, index + 1)];
      indented = undefined;
    } else if (line.trim() === "{") indented = { line: number, start: index };
    else if (line.trim() !== "") yield [number, line];
  }
  if (indented) yield [indented.line, text.slice(indented.start)];
}

/** The only object of a file is a wrapper if a list in it has more of the collection's fields. */
function unwrapped(place: string, only: Fields, names: FieldNames, options: ReadOptions): Iterable<Row> {
  const { types, hasSchema, remarks } = options;
  const fieldsIn = (json: unknown): number => names.match(Object.keys(asFields(json))).size;
  // Without a schema, the list may be a new field of a record.
  if ("id" in only || (!hasSchema && fieldsIn(only) > 0)) return [{ place, fields: only }];
  const lists = Object.entries(only).flatMap(([key, list]) =>
    Array.isArray(list) && list.length > 0 && typeOf(list[0]) === "object" && !names.find(key) ? [{ key, list }] : [],
  );
  const [first, second] = lists.filter(({ list }) => fieldsIn(list[0]) > fieldsIn(only));
  if (first && second)
    return [{ place, problem: `both ${shown(first.key)} and ${shown(second.key)} list records: ${toTake(first.key)}` }];
  if (first) {
    remarks.assume("the records are taken from a list", shown(first.key));
    return listRows(first.list);
  }
  if (lists[0] && types.names.length === 0)
    remarks.doubt(`the whole file is one record, with the list ${shown(lists[0].key)}: ${toTake(lists[0].key)}`, place);
  return [{ place, fields: only }];
}

function toTake(key: string): string {
  return `to import a list, extract it with jq ${shellWord(`.${JSON.stringify(key)}`)}`;
}

function* listRows(list: readonly unknown[]): Generator<Row> {
  for (const [at, json] of list.entries()) yield rowOf(`record ${at + 1}`, json);
}

function rowOf(place: string, json: unknown): Row {
  return typeOf(json) === "object" ? { place, fields: json as Fields } : { place, problem: "not a JSON object" };
}
