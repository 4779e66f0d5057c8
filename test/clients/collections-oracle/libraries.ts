// The same fields in zod 4, 3 and mini, valibot and ArkType. They are source text, because the
// types of the packages are outside the repository.
import { compileFunction } from "node:vm";
import { type StandardSchema, validated } from "../../../shared/client/values/schema.ts";
import type { Fields } from "../../../shared/json.ts";
import { kv, prepared, type Users } from "../../shared/client/collections/users.ts";
import { load } from "../packages.ts";

/** The names of their modules. */
export const LIBRARIES = ["zod", "zod/v3", "zod/mini", "valibot", "arktype"] as const;
export type Library = (typeof LIBRARIES)[number];

/** The other editions of zod default to its source. */
type Sources = Readonly<Record<"zod" | "valibot" | "arktype", string> & Partial<Record<Library, string>>>;

const converted = (convert: string): Sources => ({
  zod: `it.unknown().transform(${convert})`,
  "zod/mini": `it.transform(${convert})`,
  valibot: `it.pipe(it.unknown(), it.transform(${convert}))`,
  arktype: `it.type("unknown").pipe(${convert})`,
});

const coerced = (type: string, convert: string): Sources => ({
  ...converted(`(given) => ${convert}(given)`),
  zod: `it.coerce.${type}()`,
  "zod/mini": `it.coerce.${type}()`,
});

/** For what zod and valibot spell alike. */
const alike = (source: string, arktype: string): Sources => ({ zod: source, valibot: source, arktype });

const textWith = (steps: string[], arktype: string): Sources => ({
  zod: `it.string().${steps.join(".")}`,
  "zod/mini": `it.string().check(it.${steps.join(", it.")})`,
  valibot: `it.pipe(it.string(), it.${steps.join(", it.")})`,
  arktype,
});

const TYPES = {
  text: alike("it.string()", '"string"'),
  optional: alike("it.optional(it.string())", '"string?"'),
  any: alike("it.unknown()", '"unknown"'),
  strictNumber: alike("it.number()", '"number"'),
  trimmed: textWith(["trim()"], '"string.trim"'),
  upper: textWith(["toUpperCase()"], '"string.upper"'),
  lower: textWith(["trim()", "toLowerCase()"], 'it.type("string.trim").to("string.lower")'),
  tags: {
    zod: "it.array(it.string().toLowerCase())",
    "zod/mini": "it.array(it.string().check(it.toLowerCase()))",
    valibot: "it.array(it.pipe(it.string(), it.toLowerCase()))",
    arktype: '"string.lower[]"',
  },
  slug: converted('(given) => String(given).trim().toLowerCase().replace(/[^a-z0-9]/g, "-")'),
  domain: converted('(given) => String(given).split("@").at(-1)'),
  number: coerced("number", "Number"),
  digits: coerced("string", "String"),
  date: coerced("date", "new Date"),
  truthy: coerced("boolean", "Boolean"),
  flag: converted('(given) => [true, "true", "on", "1", 1].includes(given)'),
  url: converted("(given) => new URL(given)"),
  masked: converted('(given) => ({ given, toJSON: () => "***" })'),
  home: alike("it.optional(it.object({ city: it.string() }))", '[{ city: "string" }, "?"]'),
  sharing: {
    zod: "it.object({ editors: it.array(it.string()) }).default({ editors: [] })",
    "zod/mini": "it._default(it.object({ editors: it.array(it.string()) }), { editors: [] })",
    valibot: "it.optional(it.any(), { editors: [] })",
    arktype: 'it.type({ editors: "string[]" }).default(() => ({ editors: [] }))',
  },
} satisfies Record<string, Sources>;

/** What surrounds the object. Only a plain one reveals its fields. */
const FORMS = {
  plain: alike("object", "object"),
  wrapped: {
    zod: "it.preprocess((given) => given, object)",
    "zod/mini": "it.pipe(it.transform((given) => given), object)",
    valibot: "it.pipe(object, it.transform((given) => given))",
    arktype: "object.pipe((given) => given)",
  },
  union: alike("it.union([object, it.object({ id: it.number() })])", 'object.or({ id: "number" })'),
} satisfies Record<string, Sources>;

export interface Dialect {
  readonly library: Library;
  readonly form: keyof typeof FORMS;
}

export const DIALECTS: readonly Dialect[] = LIBRARIES.flatMap((library) =>
  (["plain", "wrapped", "union"] as const).map((form) => ({ library, form })),
);

export type Type = keyof typeof TYPES;
export type Shape = Readonly<Record<string, Type>>;

/** ArkType takes milliseconds to compile one. */
const schemas = new Map<string, StandardSchema<unknown, Fields>>();

/** @param body Of a function, in which `it` is the library. */
export function compiled(library: Library, body: string): StandardSchema<unknown, Fields> {
  const source = `${body} // ${library}`;
  if (!schemas.has(source)) schemas.set(source, compileFunction(source, ["it"]).call(null, load(library)));
  return schemas.get(source)!;
}

/** @param strips Makes ArkType drop undeclared fields, as the others always do. */
export function schemaIn({ library, form }: Dialect, shape: Shape, strips = false): StandardSchema<unknown, Fields> {
  const sourceOf = (sources: Sources): string => sources[library] ?? sources.zod;
  const fields = Object.entries<Type>({ id: "text", ...shape }).map(
    ([name, type]) => `${name}: ${sourceOf(TYPES[type])}`,
  );
  if (strips && library === "arktype") fields.push('"+": "delete"');
  const object = `it.${library === "arktype" ? "type" : "object"}({ ${fields.join()} })`;
  return inForm({ library, form }, object);
}

/** @param object The source of an object schema. */
export function inForm({ library, form }: Dialect, object: string): StandardSchema<unknown, Fields> {
  const sources: Sources = FORMS[form];
  return compiled(library, `const object = ${object}; return ${sources[library] ?? sources.zod}`);
}

/** What the library itself makes of a value, as JSON. */
export function meaningOf(dialect: Dialect, type: Type, value: unknown): unknown {
  const { field } = validated(schemaIn(dialect, { field: type }), "", { id: "", field: value });
  return JSON.parse(JSON.stringify(field));
}

let collections = 0;

/** Returns a function that deploys versions of one new collection. */
export function deploys(dialect: Dialect): (shape: Shape, options?: object) => Promise<Users> {
  const client = kv.prefix(`${collections++}:`);
  return (shape, options) => prepared({ schema: schemaIn(dialect, shape), ...options }, client);
}
