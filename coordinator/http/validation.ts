// Validates requests with the schemas of their routes. In a query everything is text, so `limit=5`
// becomes a number. In a JSON body nothing is converted.
//
// A schema is compiled on its first use, because most processes only ever serve a few routes.

import { Ajv, type ErrorObject, type ValidateFunction } from "ajv";
import type { FastifyServerOptions } from "fastify";
import { KvError } from "../../shared/errors.ts";
import { asFields } from "../../shared/json.ts";
import { type Properties, PUT_BODY } from "./schemas.ts";
import type { Schema } from "../../shared/protocol/answers/schema.ts";

type Validate = (data: unknown) => { readonly error?: Error; readonly value?: unknown };

const DOCUMENT_ADVICE = "to store a JSON document, send it as text/plain";

const COMMON = {
  strict: false,
  validateSchema: false, // the schemas are constants, which the tests of OpenAPI check
  meta: false,
  discriminator: true,
  verbose: true, // errors then have the schema, for the message
  removeAdditional: false,
  useDefaults: false,
  code: { optimize: false },
} as const;

const forQuery = new Ajv({ ...COMMON, coerceTypes: true });
const forBody = new Ajv({ ...COMMON, coerceTypes: false });
/** By the text of the schema. Most queries are empty, and so the same. */
const compiled = new Map<string, ValidateFunction>();

function unused(): never {
  throw new Error("routes use our validator, and have no schemas for responses");
}

/** Keeps fastify from loading its own compilers. */
export const WITHOUT_DEFAULT_COMPILERS: Pick<FastifyServerOptions, "schemaController"> = {
  schemaController: { compilersFactory: { buildValidator: unused, buildSerializer: unused } },
};

/** For fastify's `setValidatorCompiler`. */
export function compileValidator(part: { readonly schema: Schema; readonly httpPart?: string }): Validate {
  const isQuery = part.httpPart === "querystring";
  let validate: ValidateFunction | undefined;
  return (data) => {
    validate ??= compile(part.schema, isQuery);
    if (validate(data)) return { value: data };
    const problem = words(validate.errors ?? [], isQuery ? "" : "body");
    const isDocument = part.schema === PUT_BODY && !("value" in asFields(data));
    return { error: new KvError("BAD_REQUEST", isDocument ? `${problem}; ${DOCUMENT_ADVICE}` : problem) };
  };
}

function compile(schema: Schema, isQuery: boolean): ValidateFunction {
  const text = `${isQuery}${JSON.stringify(schema)}`;
  const validate = compiled.get(text) ?? (isQuery ? forQuery : forBody).compile(schema);
  compiled.set(text, validate);
  return validate;
}

/** `operations/3/key: must NOT have fewer than 1 characters`. */
function words(errors: readonly ErrorObject[], whole: string): string {
  // If no alternative fits, the last error has all of them. The others are about one each.
  const last = errors.at(-1);
  const found = last?.keyword === "anyOf" ? last : errors[0];
  if (!found) return "malformed";
  const where = [whole, ...found.instancePath.split("/").slice(1)].filter((part) => part !== "").join("/");
  return `${where === "" ? "query" : where}: ${expected(found)}`;
}

function expected({ keyword, message = "malformed", params, parentSchema }: ErrorObject): string {
  const { properties = {}, anyOf = [], oneOf = [] } = parentSchema as Forms;
  const { additionalProperty, allowedValues, tag } = params as Readonly<Record<string, unknown>>;
  switch (keyword) {
    case "additionalProperties":
      return `does not know "${String(additionalProperty).slice(0, 64)}"; it has ${Object.keys(properties).join(", ")}`;
    case "anyOf":
      return `must be ${anyOf.map(formText).join(" or ")}`;
    case "discriminator":
      return `"${String(tag)}" must be one of ${oneOf.map((form) => form.properties?.[String(tag)]?.["const"]).join(", ")}`;
    case "enum":
      return `must be one of ${(allowedValues as readonly unknown[]).join(", ")}`;
    default:
      return message.replace("string,null", "string or null");
  }
}

interface Forms {
  readonly type?: string;
  readonly properties?: Properties;
  readonly anyOf?: readonly Forms[];
  readonly oneOf?: readonly Forms[];
}

/** `string`, or `{"base64": …}`. */
function formText({ type, properties }: Forms): string {
  if (properties === undefined) return String(type);
  return `{${Object.keys(properties)
    .map((name) => `"${name}": …`)
    .join(", ")}}`;
}
