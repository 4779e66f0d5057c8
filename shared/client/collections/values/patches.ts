// Turns the argument of `update` into the fields to replace, and refuses a patch that would not do
// what it says.
import { badRequest } from "../../../errors.ts";
import { type Fields, fieldsIn, isObject, jsonIn, jsonTextOf } from "../../../json.ts";
import { quotedKey } from "../../../text.ts";
import type { StandardSchema } from "../../values/schema.ts";
import { recordOf } from "../model/arguments.ts";
import { fieldSchemasOf, nestedSchemasOf } from "./field-schemas.ts";
import { declares, outputWith } from "./probes.ts";
import type { Write } from "./record-codec.ts";
import { hasToJson, isSameJson, ownField, unshare } from "./trees.ts";
import { storedFields } from "./record-json.ts";

/** Those of MongoDB, which a schema that keeps unknown fields would store. */
const OPERATOR = /^\$(set|setOnInsert|unset|inc|mul|min|max|rename|currentDate|push|pop|pull|pullAll|addToSet)$/;
/** Each probe parses the record, and a patch from a request can have any number of names. */
const PROBED_NAMES_MAX = 8;

/** The fields to replace in some stored JSON. Those that are undefined are removed. */
export type PatchOf = (text: string, read: () => Fields) => Fields;

/**
 * @param patch An object is copied, because the write runs later.
 * @throws KvError BAD_REQUEST, and so does its result
 */
export function patchOf(schema: StandardSchema, patch: unknown, ignoreUndefined: boolean | undefined): PatchOf {
  if (typeof patch === "function")
    return (text, read) => {
      const { result, deleted } = computed(schema, patch as (record: Fields) => unknown, read());
      const advice = "leave it out to keep it, or pass ignoreUndefined: false to remove it";
      if (ignoreUndefined !== false) checkUndefined(schema, text, result, advice);
      return { ...Object.fromEntries(deleted.map((name) => [name, undefined])), ...result };
    };
  const whole = { ...recordOf("a patch", patch) };
  const given = ignoreUndefined ? withoutUndefined(whole) : whole;
  return (text) => {
    const advice = "pass ignoreUndefined: true to keep such fields, or false to remove them";
    if (ignoreUndefined === undefined) checkUndefined(schema, text, given, advice);
    return given;
  };
}

function withoutUndefined(patch: Fields): Fields {
  return Object.fromEntries(Object.entries(patch).filter(([, value]) => value !== undefined));
}

/** Undefined is a field that a request did not send, or one to clear. Often, both give the same. */
function checkUndefined(schema: StandardSchema, text: string, patch: Fields, advice: string): void {
  const unset = Object.keys(patch).filter((name) => patch[name] === undefined);
  if (unset.length === 0) return;
  const old = outputWith(schema, text, {}) ?? fieldsIn(text);
  const held = unset.filter((name) => Object.hasOwn(old, name));
  if (held.length === 0) return;
  const frame = JSON.stringify(old);
  const [kept, removed] = [withoutUndefined(patch), patch].map((fields) => outputWith(schema, frame, fields));
  const changed = held.find((name) => !isSameJson(kept?.[name], removed?.[name]));
  if (changed !== undefined) throw badRequest(`${quotedKey(changed)} is undefined in a patch: ${advice}`);
}

/** If the function returns its record, or a copy of it, the fields that it has deleted are removed. */
function computed(
  schema: StandardSchema,
  compute: (record: Fields) => unknown,
  record: Fields,
): { readonly result: Fields; readonly deleted: readonly string[] } {
  unshare(record);
  const had = { ...record };
  const returned = compute(record);
  const result = { ...recordOf("the result of update's function", returned) };
  const lacking = Object.keys(had).filter(
    (name) => name !== "id" && had[name] !== undefined && !Object.hasOwn(result, name),
  );
  const deleted = lacking.filter((name) => !Object.hasOwn(record, name));
  if (deleted.length === lacking.length && (returned === record || "id" in result)) return { result, deleted };
  const omitted = deleted[0] ?? omittedFrom(schema, result, had, lacking);
  if (omitted === undefined) return { result, deleted };
  const problem = `update would keep ${quotedKey(omitted)}, which its function leaves out`;
  const toRemove = `to remove it, write delete record[${quotedKey(omitted)}], and return that record`;
  throw badRequest(`${problem}: ${toRemove}. To keep it, return a patch without id`);
}

/** A field that stays if the result is a patch, but not if it is a whole record, as it could be. */
function omittedFrom(
  schema: StandardSchema,
  result: Fields,
  had: Fields,
  lacking: readonly string[],
): string | undefined {
  const asRecord = "id" in result ? outputWith(schema, "{}", result) : undefined;
  const asPatch = asRecord && outputWith(schema, "{}", { ...had, ...result });
  return asRecord && lacking.find((name) => !isSameJson(asRecord[name], asPatch?.[name]));
}

/**
 * @param before The stored JSON.
 * @throws KvError BAD_REQUEST for a name that is no field, such as `home.city` or `$inc`
 */
export function checkNames(schema: StandardSchema, { given, after }: Write, before: string): void {
  const [old, stored] = [storedFields(before), storedFields(after.text)];
  for (const [name, value] of Object.entries(given))
    checkNestedNames(fieldSchemasOf(schema)?.get(name), name, value, after.record[name], old[name]);
  // Older code does not read a field of newer code, although that is stored.
  const isChangeOfUnread = (name: string): boolean =>
    !Object.hasOwn(after.record, name) && !isSameJson(old[name], jsonIn(jsonTextOf(given[name]) ?? ""));
  const added = Object.keys(given).filter((name) => !Object.hasOwn(old, name) || isChangeOfUnread(name));
  if (added.length === 0) return;
  // A form that is spread into a patch has `tags[]` beside the converted `tags`.
  const names = added.filter((name) => !(name.endsWith("[]") && Object.hasOwn(given, name.slice(0, -2))));
  const heads = names.map((name) => [name, /^[^.[]+(?=[.[])/.exec(name)?.[0]] as const);
  for (const [name, head = ""] of heads.filter(([, first]) => first !== undefined).slice(0, PROBED_NAMES_MAX)) {
    const isApplied = !Object.hasOwn(given, head) && Object.hasOwn(old, head) && !isSameJson(old[head], stored[head]);
    const isPath =
      isObject(ownField(stored, head)) || (!Object.hasOwn(stored, head) && declares(schema, after.text, head));
    if (isPath && !isApplied && !declares(schema, after.text, name))
      throw badRequest(`a patch cannot have the path ${quotedKey(name)}: replace ${quotedKey(head)} as a whole`);
  }
  const ignored = names.filter(
    (name) =>
      given[name] !== undefined && (OPERATOR.test(name) || isSameJson(ownField(old, name), ownField(stored, name))),
  );
  const unknown = ignored
    .filter((name) => !fieldSchemasOf(schema)?.has(name))
    .slice(0, PROBED_NAMES_MAX)
    .find((name) => !declares(schema, after.text, name) && !isConsumed(schema, { ...stored, ...old }, name, given));
  if (unknown === undefined) return;
  if (OPERATOR.test(unknown))
    throw badRequest(`a patch has no operator ${unknown}: pass the new values, or a function that computes them`);
  throw noField(unknown);
}

/** A nested object replaces the stored one, so a misspelt name in it would erase a field. */
function checkNestedNames(
  field: StandardSchema | undefined,
  path: string,
  given: unknown,
  read: unknown,
  old: unknown,
): void {
  if (!field || !isObject(given) || !isObject(read) || Array.isArray(given) || hasToJson(given)) return;
  const fields = nestedSchemasOf(field);
  if (!fields) return;
  for (const [name, value] of Object.entries(given)) {
    const was = isObject(old) ? ownField(old, name) : undefined;
    const isDropped = value !== undefined && !fields.has(name) && !Object.hasOwn(read, name);
    if (isDropped && !isSameJson(was, jsonIn(jsonTextOf(value) ?? ""))) throw noField(`${path}.${name}`);
    checkNestedNames(fields.get(name), `${path}.${name}`, value, ownField(read, name), was);
  }
}

function noField(path: string): Error {
  return badRequest(`the schema has no field ${quotedKey(path)}: correct its name, or leave it out of the patch`);
}

/** Whether a step around the object, such as `preprocess`, makes other fields of this one. */
function isConsumed(schema: StandardSchema, record: Fields, name: string, patch: Fields): boolean {
  if (fieldSchemasOf(schema) || OPERATOR.test(name)) return false;
  const text = JSON.stringify(record);
  return !isSameJson(outputWith(schema, text, {}), outputWith(schema, text, { [name]: patch[name] }));
}
