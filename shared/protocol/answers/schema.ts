// Declares an answer once, for its JSON Schema and its type:
//
//   const VOTER = object({ id: TEXT, problem: optional(TEXT, "why it does not answer") });
//   interface Voter extends TypeOf<typeof VOTER> {}   // { id: string; problem?: string }
//
// The descriptions are those of the OpenAPI document. Only coordinator/http needs the schemas, so
// all other code imports this folder with `import type`, and does not load it.

import type { NodeId } from "../../model/record.ts";

declare const VALUE: unique symbol;

/** A JSON Schema that is valid in draft 7 and in 2020-12. */
export interface Schema<Value = unknown> {
  readonly [keyword: string]: unknown;
  /** Only for the compiler. */
  readonly [VALUE]?: Value;
}

/** A field that may be absent. */
export interface Optional<Value = unknown> {
  readonly optional: Schema<Value>;
}

type Field = Schema | Optional;

export type TypeOf<Of> = Of extends Optional<infer Value> ? Value : Of extends Schema<infer Value> ? Value : never;

/** One object type in place of an intersection, as editors and declarations then show it. */
type Merged<Parts> = { [Name in keyof Parts]: Parts[Name] } & {};

/** The type of an object with these fields. */
export type ValuesOf<Fields> = Merged<
  { readonly [Name in keyof Fields as Fields[Name] extends Optional ? never : Name]: TypeOf<Fields[Name]> } & {
    readonly [Name in keyof Fields as Fields[Name] extends Optional ? Name : never]?: TypeOf<Fields[Name]>;
  }
>;

/** For `satisfies`, where the type is declared elsewhere: no field may be missing, or be added. */
export type FieldsFor<Value> = { readonly [Name in keyof Value]-?: undefined extends Value[Name] ? Optional : Schema };

export const TEXT: Schema<string> = { type: "string" };
export const FLAG: Schema<boolean> = { type: "boolean" };
/** A flag that is absent instead of false. */
export const TRUE: Schema<true> = { type: "boolean" };
export const COUNT: Schema<number> = { type: "integer", minimum: 0 };
export const MS: Schema<number> = { type: "number", minimum: 0 };
export const RATE: Schema<number> = { type: "number", minimum: 0 };
export const NODE_ID = TEXT as Schema<NodeId>;
export const KEY: Schema<string> = {
  type: "string",
  minLength: 1,
  description: "1 to 1024 bytes of UTF-8",
  examples: ["apple"],
};
export const VERSION: Schema<string> = { type: "string", description: "opaque, such as 3.1042", examples: ["3.1042"] };

export function about<Value>(schema: Schema<Value>, description: string): Schema<Value> {
  return { ...schema, description };
}

export function optional<Value>(schema: Schema<Value>, description?: string): Optional<Value> {
  return { optional: description === undefined ? schema : about(schema, description) };
}

export function nullable<Value>(schema: Schema<Value>): Schema<Value | null> {
  return { anyOf: [schema, { type: "null" }] };
}

export function choice<const Value extends string>(...values: readonly Value[]): Schema<Value> {
  return { type: "string", enum: values };
}

export function list<Value>(items: Schema<Value>): Schema<readonly Value[]> {
  return { type: "array", items };
}

/** An object with at least these fields. A later version may add others. */
export function object<Fields extends Readonly<Record<string, Field>>>(fields: Fields): Schema<ValuesOf<Fields>> {
  const entries = Object.entries(fields);
  const properties = entries.map(([name, field]) => [name, "optional" in field ? field.optional : field]);
  const required = entries.filter(([, field]) => !("optional" in field)).map(([name]) => name);
  return { type: "object", properties: Object.fromEntries(properties), ...(required.length > 0 && { required }) };
}

/** A reference to one of `ANSWERS`, in coordinator/http/answers.ts. */
export function ref<Value>(name: string): Schema<Value> {
  return { $ref: `#/components/schemas/${name}` };
}
