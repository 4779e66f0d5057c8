// Refuses a record of a range if the schema has changed the type of its sorted field. Its entry
// keeps the place of the stored value until `rewrite`, so the record may be outside the bounds:
// all text sorts before all numbers, and `to: 10` would list a "500" that is read as 500.
import { types } from "node:util";
import { type Fields, fieldsIn } from "../../../../json.ts";
import { quotedKey } from "../../../../text.ts";
import { encodeValue, type IndexedField, type StoredIndex, valueOf } from "../../model/format.ts";
import type { RangeOptions } from "../../model/types.ts";
import { invalid } from "../../values/record-codec.ts";
import { recordJson } from "../../values/record-json.ts";
import type { Listed } from "../queries.ts";
import { SIDES, type SortedType, sortedTypeOf } from "./kind.ts";

/**
 * @param record What the schema makes of `listed`.
 * @throws KvError INVALID_VALUE
 */
export function checkSortedType(index: StoredIndex, bounds: RangeOptions, listed: Listed, record: Fields): void {
  const [sorted] = index.sort;
  if (!sorted || SIDES.every((side) => bounds[side] === undefined)) return;
  const stored = sortedTypeOf(listed.sortKey);
  if (typeIn(record, sorted) === stored) return;
  // Only its JSON shows what a record with a class or a `toJSON` would store.
  const read = typeIn(fieldsIn(recordJson(listed.at.key, record)), sorted);
  if (read === stored) return;
  const change = `stores ${quotedKey(sorted.field)} as ${stored}, and the schema reads it as ${read}`;
  throw invalid(listed.at, `${change}, so a range of the index ${index.name} would be wrong: call rewrite()`);
}

function typeIn(fields: Fields, sorted: IndexedField): SortedType {
  const value = valueOf(fields, sorted);
  return sortedTypeOf(encodeValue(types.isDate(value) ? value.toJSON() : value));
}
