// Turns the argument of `update` into the fields to replace, and notices a patch that would not do
// what it says.
import { badRequest } from "../../../errors.ts";
import { type Fields, isObject } from "../../../json.ts";
import { quotedKey } from "../../../text.ts";
import { warnOfCollection } from "../../warnings/warnings.ts";
import { recordOf } from "../model/arguments.ts";
import type { Declaration } from "../model/declaration.ts";
import { declares } from "./probes.ts";
import { isSameJson, ownField, unshare } from "./trees.ts";
import { storedFields } from "./record-json.ts";

/** Those of MongoDB, which a schema that keeps unknown fields would store. */
const OPERATOR = /^\$(set|unset|inc|push|pull|addToSet)$/;
/** Each probe parses the record, and a patch from a request can have any number of names. */
const PROBED_NAMES_MAX = 8;

/** A copy, because the write runs later. */
export function givenPatch(patch: unknown, ignoreUndefined = false): Fields {
  const fields = Object.entries(recordOf("a patch", patch));
  return Object.fromEntries(ignoreUndefined ? fields.filter(([, value]) => value !== undefined) : fields);
}

/** If the function returns its record, or a copy of it, the fields that it has deleted are removed. */
export function computedPatch(collection: string, compute: (record: Fields) => unknown, record: Fields): Fields {
  unshare(record);
  const had = { ...record };
  const returned = compute(record);
  const result = { ...recordOf("the result of update's function", returned) };
  const lacking = Object.keys(had).filter(
    (name) => name !== "id" && had[name] !== undefined && !Object.hasOwn(result, name),
  );
  const deleted = lacking.filter((name) => !Object.hasOwn(record, name));
  if (deleted.length === lacking.length && (returned === record || "id" in result))
    return { ...Object.fromEntries(lacking.map((name) => [name, undefined])), ...result };
  // As in `({ token, ...rest }) => rest`. One that changes a field is a patch, also with an id.
  const isCopy = "id" in result && Object.keys(result).every((name) => result[name] === had[name]);
  const [kept] = isCopy ? lacking : deleted;
  if (kept !== undefined)
    warnOfCollection(
      collection,
      "HOLDFAST_OMITTED_FIELD",
      `update keeps the field ${quotedKey(kept)}, which its function leaves out: to remove it, return it as undefined`,
    );
  return result;
}

/**
 * @param before The stored JSON, and `after` what the patch makes of it.
 * @throws KvError BAD_REQUEST for a path, such as `home.city`, in a patch without `home`
 */
export function checkNames(
  { name: collection, schema }: Declaration,
  patch: Fields,
  before: string,
  after: string,
): void {
  const old = storedFields(before);
  const added = Object.keys(patch).filter((name) => !Object.hasOwn(old, name));
  if (added.length === 0) return;
  const stored = storedFields(after);
  const heads = added.map((name) => [name, /^[^.[]+(?=[.[])/.exec(name)?.[0]] as const);
  for (const [name, head = ""] of heads.filter(([, first]) => first !== undefined).slice(0, PROBED_NAMES_MAX)) {
    const isApplied = !Object.hasOwn(patch, head) && Object.hasOwn(old, head) && !isSameJson(old[head], stored[head]);
    const isPath = isObject(ownField(stored, head)) || (!Object.hasOwn(stored, head) && declares(schema, after, head));
    if (!isPath || isApplied || declares(schema, after, name)) continue;
    if (!Object.hasOwn(patch, head))
      throw badRequest(`a patch cannot have the path ${quotedKey(name)}: replace ${quotedKey(head)} as a whole`);
    // A form that is spread into a patch has `tags[]` beside the converted `tags`.
    warnOfUnknown(collection, name);
  }
  const ignored = added.filter(
    (name) => patch[name] !== undefined && (!Object.hasOwn(stored, name) || OPERATOR.test(name)),
  );
  const unknown = ignored.slice(0, PROBED_NAMES_MAX).find((name) => !declares(schema, after, name));
  if (unknown !== undefined) warnOfUnknown(collection, unknown);
}

function warnOfUnknown(collection: string, field: string): void {
  const text = `a patch of update has the undeclared field ${quotedKey(field)}`;
  warnOfCollection(collection, "HOLDFAST_UNKNOWN_FIELD", `${text}: correct its name, or leave it out`);
}

/** An undefined value is often a field that a request did not have. */
export function warnOfErasure(
  collection: string,
  patch: Fields,
  before: string,
  after: string,
  isComputed: boolean,
): void {
  const unset = Object.keys(patch).filter((name) => patch[name] === undefined);
  if (unset.length === 0) return;
  const [old, stored] = [storedFields(before), storedFields(after)];
  const erased = unset.find((name) => Object.hasOwn(old, name) && !isSameJson(old[name], stored[name]));
  if (erased === undefined) return;
  const advice = isComputed
    ? "ignoreUndefined does not apply to the result of a function, so leave the field out to keep it"
    : "pass { ignoreUndefined: true } to keep such fields, or false to remove them without this warning";
  const text = `update removes the field ${quotedKey(erased)}, which is undefined in its patch`;
  warnOfCollection(collection, "HOLDFAST_UNDEFINED_ERASES", `${text}: ${advice}`);
}
