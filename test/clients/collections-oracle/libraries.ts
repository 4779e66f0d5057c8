// The same fields in zod, valibot and ArkType. They are source text, because the types of the
// packages are outside the repository.
import { compileFunction } from "node:vm";
import { type StandardSchema, validated } from "../../../shared/client/schema.ts";
import type { Fields } from "../../../shared/json.ts";
import { kv, prepared, type Users } from "../../shared/client/collections/users.ts";
import { load } from "../packages.ts";

export const LIBRARIES = ["zod", "valibot", "arktype"] as const;
export type Library = (typeof LIBRARIES)[number];

const converted = (convert: string): string[] => [
  `it.unknown().transform(${convert})`,
  `it.pipe(it.unknown(), it.transform(${convert}))`,
  `it.type("unknown").pipe(${convert})`,
];

/** In the order of LIBRARIES. */
const TYPES = {
  text: ["it.string()", "it.string()", '"string"'],
  optional: ["it.string().optional()", "it.optional(it.string())", '"string?"'],
  any: ["it.unknown()", "it.unknown()", '"unknown"'],
  trimmed: ["it.string().trim()", "it.pipe(it.string(), it.trim())", '"string.trim"'],
  upper: ["it.string().toUpperCase()", "it.pipe(it.string(), it.toUpperCase())", '"string.upper"'],
  lower: [
    "it.string().trim().toLowerCase()",
    "it.pipe(it.string(), it.trim(), it.toLowerCase())",
    'it.type("string.trim").to("string.lower")',
  ],
  tags: ["it.array(it.string().toLowerCase())", "it.array(it.pipe(it.string(), it.toLowerCase()))", '"string.lower[]"'],
  number: converted("(given) => Number(given)").with(0, "it.coerce.number()"),
  digits: converted("(given) => String(given)").with(0, "it.coerce.string()"),
  date: converted("(given) => new Date(given)").with(0, "it.coerce.date()"),
  truthy: converted("(given) => Boolean(given)").with(0, "it.coerce.boolean()"),
  flag: converted('(given) => [true, "true", "on", "1", 1].includes(given)'),
  masked: converted('(given) => ({ given, toJSON: () => "***" })'),
  home: [
    "it.object({ city: it.string() }).optional()",
    "it.optional(it.object({ city: it.string() }))",
    '[{ city: "string" }, "?"]',
  ],
  sharing: [
    "it.object({ editors: it.array(it.string()) }).default({ editors: [] })",
    "it.optional(it.any(), { editors: [] })",
    'it.type({ editors: "string[]" }).default(() => ({ editors: [] }))',
  ],
};

export type Type = keyof typeof TYPES;
export type Shape = Readonly<Record<string, Type>>;

/** ArkType takes milliseconds to compile one. */
const schemas = new Map<string, StandardSchema<unknown, Fields>>();

/** @param strips Makes ArkType drop undeclared fields, as the others always do. */
export function schemaIn(library: Library, shape: Shape, strips = false): StandardSchema<unknown, Fields> {
  const column = LIBRARIES.indexOf(library);
  const fields = Object.entries<Type>({ id: "text", ...shape }).map(
    ([name, type]) => `${name}: ${TYPES[type][column]}`,
  );
  if (strips && library === "arktype") fields.push('"+": "delete"');
  const source = `return it.${library === "arktype" ? "type" : "object"}({ ${fields.join()} }) // ${library}`;
  if (!schemas.has(source)) schemas.set(source, compileFunction(source, ["it"]).call(null, load(library)));
  return schemas.get(source)!;
}

/** What the library itself makes of a value, as JSON. */
export function meaningOf(library: Library, type: Type, value: unknown): unknown {
  const { field } = validated(schemaIn(library, { field: type }), "", { id: "", field: value });
  return JSON.parse(JSON.stringify(field));
}

let collections = 0;

/** Returns a function that deploys versions of one new collection. */
export function deploys(library: Library): (shape: Shape, options?: object) => Promise<Users> {
  const client = kv.prefix(`${collections++}:`);
  return (shape, options) => prepared({ schema: schemaIn(library, shape), ...options }, client);
}
