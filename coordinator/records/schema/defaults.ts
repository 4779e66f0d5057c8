// Recognizes a record that an earlier import has stored, although its defaults now differ.
import { isSameJson, ownField } from "../../../shared/client/collections/values/trees.ts";
import { isObject } from "../../../shared/json.ts";

/** @param output What the schema now makes of `given`. */
export function isSameButForDefaults(stored: unknown, output: unknown, given: unknown): boolean {
  if ((given === undefined && output !== undefined) || isSameJson(stored, output)) return true;
  if (!isObject(stored) || !isObject(output) || !isObject(given)) return false;
  return Object.keys({ ...stored, ...output }).every((name) =>
    isSameButForDefaults(ownField(stored, name), ownField(output, name), ownField(given, name)),
  );
}
