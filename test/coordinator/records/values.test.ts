// The parts of `records` that need no store.
import fc from "fast-check";
import picocolors from "picocolors";
import { expect, test } from "vitest";
import { cellOf, readCell, textIn } from "../../../coordinator/records/files/cells.ts";
import { columnOf } from "../../../coordinator/records/files/columns.ts";
import { isOneObject, parseInPieces } from "../../../coordinator/records/files/json-pieces.ts";
import { Shape } from "../../../coordinator/records/files/shape.ts";
import { changeText, riskyChanges } from "../../../coordinator/records/json-types.ts";
import { collectionKeyOf } from "../../../coordinator/records/keys.ts";
import { recordTable } from "../../../coordinator/shell/records/table.ts";
import { entriesOf, recordKey, scopeOf } from "../../../shared/client/collections/model/format.ts";
import { jsonIn } from "../../../shared/json.ts";

const textOf = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units) });
const DATE = "2030-01-02T00:00:00.000Z";

test("each key of a collection is recognised, whatever its values resemble", () => {
  const text = textOf("a", ":", "~", "#", "\n", "語", "::record:", ":definition~00", "::b.1:");
  const index = { name: "i", number: 1, unique: false, ready: true, by: [{ field: "a" }], sort: [] };
  const prefixes = fc.constantFrom("", "shop/", "a:b:", "app:v1.2:", "eu:app:v1.2:");
  const property = fc.property(prefixes, text, text, text, (prefix, named, id, a) => {
    const expected = { prefix, name: "users", tenant: named || undefined };
    const at = recordKey(scopeOf(`${prefix}users:`, expected.tenant), id);
    expect(collectionKeyOf(at.key)).toEqual({ ...expected, kind: "record", id });
    for (const key of entriesOf(at, { a }, [index]).keys())
      expect(collectionKeyOf(key)).toEqual({ ...expected, kind: "entry" });
  });
  fc.assert(property);
});

test.for<[unknown, unknown, string[]]>([
  [DATE, "tomorrow", ["changes a from date to text"]],
  ["soon", DATE, []],
  [1, undefined, ["removes a"]],
  [["x"], ["y", 5], ["changes a[1] from text to number"]],
  [[{ b: 1 }, { c: 1 }], [{ c: 1 }], []],
  [[{ b: 1 }], [{ b: 1 }, {}], ["removes a[1].b"]],
  [{ constructor: 1 }, { b: 1 }, ["removes a.constructor"]],
])("from %j to %j is %j", ([before, after, changes]) => {
  expect(riskyChanges({ a: before }, { a: after }).map(changeText)).toEqual(changes);
});

test.for([
  ["007", ["x"], "007"],
  ["007", [1], /not a plain number/],
  ["5", ["x", 1], /may be text or number/],
  ["5", [null], /no known type/],
  ["1.234", [1], /may be 1.234 or 1234/],
  ["12%", [1], /not a plain number/],
  ["9007199254740993", [1], /too many digits/],
  ["", [1], /is empty/],
  ["", [1, null], null],
  ["2030-02-30", [DATE], /not a date/],
  ["2030-01-02 01:00:00+01", [DATE], DATE],
  ["a, b", [["x"]], /not JSON/],
] as const)("the cell %j beside %j is %s", ([cell, values, expected]) => {
  const shape = new Shape();
  for (const a of values) shape.learn({ a });
  const reading =
    expected instanceof RegExp ? { problem: expect.stringMatching(expected) as string } : { value: expected };
  expect(readCell(cell, columnOf("a", [cell], { types: shape }), undefined)).toEqual(reading);
});

test.for<[string, string[], string | RegExp]>([
  ["2030-01-02 05:30:00+05:30", [], DATE],
  ["2030-01-01 20:30:00.000 -0330", [], DATE],
  ["2030/1/2", [], DATE],
  ["2 Jan 2030", [], DATE],
  ["January 2, 2030 12:00 AM", [], DATE],
  ["2 Foo 2030", [], /not a date/],
  ["2030-01-02 00:00 CET", [], /not a date/],
  ["02.01.2030", ["31.12.2030"], DATE],
  ["1/2/2030", ["12/31/2030"], DATE],
  ["1/2/2030", ["12/12/2030"], /the day or the month/],
  ["1/2/2030", ["12/31/2030", "31/12/2030"], /both 31.12.2030 and 12.31.2030/],
  ["12/31/30", [], /without its century/],
  ["1893542400", [], DATE],
  ["1893542400000", [], DATE],
  ["1893542400", ["1893542400000"], /in a column with both/],
  ["20300102", [], /not a date/],
])("the date %j in a column with %j is %s", ([cell, others, expected]) => {
  const types = new Shape();
  types.learn({ a: DATE });
  const reading = readCell(cell, columnOf("a", [cell, ...others], { types }), undefined);
  expect("value" in reading ? reading.value : reading.problem).toMatch(expected);
});

test("large JSON in pieces is what JSON.parse makes of it, also after damage", () => {
  const tricky = textOf("a", '"', "\\", ",", ":", "[", "]", "{", "}");
  const value = fc.oneof(tricky, fc.jsonValue({ maxDepth: 2 }));
  const list = fc.array(value, { maxLength: 3 });
  const documents = fc.oneof(list, fc.dictionary(fc.oneof(tricky, fc.constant("__proto__")), fc.oneof(list, value)));
  const property = fc.property(documents, fc.nat(), fc.nat(1), tricky, (document, place, cut, added) => {
    const json = JSON.stringify(document, null, 1);
    const at = 1 + (place % json.length);
    for (const small of [json, json.slice(0, at) + added + json.slice(at + cut)]) {
      const text = small.replace(/\n ?[\]}]/g, (end) => " ".repeat(70_000) + end);
      const parse = (): unknown => parseInPieces(text, () => {});
      const expected = jsonIn(text);
      if (expected === undefined) expect(parse).toThrow("not valid JSON");
      else expect([JSON.stringify(parse()), isOneObject(text)]).toEqual([JSON.stringify(expected), text[0] === "{"]);
    }
  });
  fc.assert(property, { numRuns: 200 });
});

test("no text becomes a formula, whatever separator the spreadsheet expects", () => {
  const property = fc.property(
    textOf("=", "+", "-", "@", "'", '"', " ", ";", "\t", "\r", "\n", "a", "#N/A"),
    (text) => {
      for (const part of cellOf(text).split(/[;\t\r\n]/)) expect(part).not.toMatch(/^[ "]*[-=+@]/);
      expect(textIn(cellOf(text))).toBe(text);
    },
  );
  fc.assert(property, { numRuns: 500 });
});

test("a table fits, has whole ids, and has no control characters", () => {
  const text = textOf("a", "some words", "語", "😀", "\n", "\u001b[2J");
  const records = fc.array(fc.tuple(fc.uuid(), fc.dictionary(text, text)), { minLength: 1, maxLength: 3 });
  const property = fc.property(records, fc.integer({ min: 40, max: 120 }), (drawn, columns) => {
    const lines = recordTable(
      drawn.map(([id, fields]) => ({ ...fields, id })),
      { columns, style: picocolors.createColors(false) },
    );
    for (const line of lines) expect(line.replaceAll("語", "ab").length).toBeLessThanOrEqual(columns);
    for (const [at, [id]] of drawn.entries()) expect(lines[at + 1]).toContain(id);
    expect(lines.join("")).not.toMatch(/\p{Cc}/u);
  });
  fc.assert(property, { numRuns: 40 });
});
