// Example requests and answers, made from the schemas that validate them. The OpenAPI document and
// the page at /docs show the same ones, and a test sends them to a real cluster.

import { ANSWERS, type AnswerName } from "../answers.ts";
import type { Route } from "../routes.ts";
import type { Schema } from "../../../shared/protocol/answers/schema.ts";

/** Example values by field name. Other fields get the simplest value of their schema. */
const VALUES: Readonly<Record<string, unknown>> = {
  address: "127.0.0.1:5004",
  answers: true,
  app: "shop",
  ballot: "1.1",
  bytes: 52_310,
  by: 1,
  cluster: "e1ee11be",
  code: "NOT_FOUND",
  command: "addnode D 127.0.0.1:5004",
  copies: 3,
  detail: "127.0.0.1:7401, epoch 1",
  digest: "9f86d081",
  epoch: 1,
  id: "D",
  incarnation: "6b1f0c52",
  inSync: true,
  keys: 1_204,
  keysMoved: 412,
  keysTotal: 1_204,
  leader: "127.0.0.1:7401",
  message: "no value under that key",
  name: "leader",
  notes: [],
  ok: true,
  operation: "4",
  phase: "moving",
  prefix: "app",
  replicas: 3,
  rf: 3,
  share: 0.25,
  slot: 2_817,
  slots: 1_024,
  slotsMoved: 1_050,
  slotsTotal: 3_072,
  slowest: ["B"],
  standbys: ["127.0.0.1:7402"],
  status: "ok",
  ttlMs: 60_000,
  value: "123",
  version: "1.42",
  voter: true,
  weight: 1,
};
/** A list whose items have several forms shows this many of them. */
const KINDS_SHOWN = 2;
/** Optional query fields that make an example clearer. */
const SHOWN_IN_QUERY = ["key", "prefix"];
/** An update's example includes the first of these fields that its schema has. */
const UPDATES = ["value", "by", "ttlMs"];

/** @param name Of the field that has this schema. */
export function exampleOf(schema: Schema, name = ""): unknown {
  const { $ref, type, properties, items, examples, enum: choices, minimum } = schema;
  if (typeof $ref === "string") return exampleOf(ANSWERS[$ref.split("/").at(-1) as AnswerName]);
  if (properties !== undefined) return Array.isArray(examples) ? examples[0] : exampleObject(schema);
  if (type === "array") {
    if (Array.isArray(VALUES[name])) return VALUES[name];
    const { oneOf } = items as { readonly oneOf?: readonly Schema[] };
    return (oneOf?.slice(0, KINDS_SHOWN) ?? [items as Schema]).map((item) => exampleOf(item));
  }
  if ("const" in schema) return schema["const"];
  if (name in VALUES && !(Array.isArray(choices) && !choices.includes(VALUES[name]))) return VALUES[name];
  if (Array.isArray(examples)) return examples[0];
  if (Array.isArray(choices)) return choices[0];
  const [first] = (schema["anyOf"] ?? schema["oneOf"] ?? []) as readonly Schema[];
  if (first !== undefined) return exampleOf(first, name);
  return { string: "", boolean: false }[String(type)] ?? minimum ?? 0;
}

/** Has the required fields. */
function exampleObject(schema: Schema): object {
  const properties = schema["properties"] as Readonly<Record<string, Schema>>;
  const names = new Set((schema["required"] ?? []) as readonly string[]);
  const isRequest = schema["additionalProperties"] === false;
  const update = UPDATES.find((name) => name in properties);
  if (isRequest && update !== undefined) names.add(update);
  return Object.fromEntries([...names].map((name) => [name, exampleOf(properties[name] ?? {}, name)]));
}

export interface ExampleRequest {
  readonly method: string;
  /** With the query. */
  readonly target: string;
  readonly body?: unknown;
}

export function exampleRequest({ method, path, query = {}, body }: Route): ExampleRequest {
  const id = path.startsWith("/admin/operations/") ? VALUES["operation"] : VALUES["id"];
  const shown = SHOWN_IN_QUERY.filter((name) => name in query);
  const parameters = shown.map((name) => `${name}=${String(exampleInQuery(query[name] ?? {}, name))}`);
  const inPath = path
    .replace("{key}", "apple")
    .replace("{name}", "orders")
    .replace("{id}", String(id))
    .replace("{app}", "shop")
    .replace("{token}", "1");
  return {
    method,
    target: inPath + (shown.length > 0 ? `?${parameters.join("&")}` : ""),
    ...(body && { body: exampleOf(body.schema) }),
  };
}

/** The schema's own example goes first, because not every route accepts every prefix. */
function exampleInQuery(schema: Schema, name: string): unknown {
  return exampleOf(schema, "examples" in schema ? "" : name);
}

/** The request for a shell. @param origin Such as `http://localhost:8001`. */
export function curlOf({ method, target, body }: ExampleRequest, origin: string): string {
  const url = `${origin}${target}`;
  const command = `curl ${method === "GET" ? "" : `-X ${method} `}${target.includes("?") ? `'${url}'` : url}`;
  if (body === undefined) return command;
  const data = JSON.stringify(body, null, 1).replaceAll(/\n */g, " "); // with spaces, where lines can break
  return `${command} \\\n  -H 'Content-Type: application/json' \\\n  -d '${data}'`;
}
