// Generates the OpenAPI document from the routes that serve the requests, so both always agree.
import { STATUS_CODES } from "node:http";
import { ANSWERS } from "../answers.ts";
import { ref } from "../../../shared/protocol/answers/schema.ts";
import { exampleOf } from "./examples.ts";
import { parametersOf, type AnswerForm, type Route } from "../routes.ts";
import { KEY, TEXT, type Schema } from "../../../shared/protocol/answers/schema.ts";

const PROBLEM_CONTENT = { "application/problem+json": { schema: ref("Problem") } };

const HEADERS: Readonly<Record<string, object>> = {
  ETag: { description: "the version in quotes, for If-Match", schema: TEXT },
  Location: { description: "the operation to poll", schema: TEXT },
};

/**
 * A standby redirects /admin, and a storage node /keys and /batch. The other routes list the answer
 * because clients that were generated from an earlier document have it in their types.
 */
const REDIRECTED = /^\/(?:apps|usage|hotkeys|keys|batch|atomic|watch|streams|admin)\b/;
const REDIRECT = {
  description: "this process does not lead: repeat the request at Location, with the same method and body",
  headers: { Location: { description: "the same URL at the leader", schema: TEXT } },
};

/** Needed if the cluster has a token (shared/net/http-auth.ts), but not for health checks. */
const SECURITY = {
  token: {
    type: "http",
    scheme: "bearer",
    description:
      "a token of the cluster; a read-only one allows GET and HEAD. Or an application's token, for the calls that say so",
  },
  password: { type: "http", scheme: "basic", description: "the same token as the password, for browsers" },
};

const DESCRIPTION = `A distributed key-value store. A standby forwards requests to the leader, but redirects those under /admin with 307. Without a leader, the answer is 503.
Every error is application/problem+json with \`code\` to match by, \`retryable\`, and \`outcome\`: \`failed\` had no effect, \`unknown\` may have.
Keys are percent-encoded, \`/\` may stay as it is; the keys \`.\` and \`..\`, which URLs cannot carry, go through /batch.`;

/** @param version Of this software. */
export function openApi(routes: readonly Route[], version: string): object {
  const paths: Record<string, Record<string, object>> = {};
  for (const route of routes) {
    const methods = (paths[route.path] ??= {});
    methods[route.method.toLowerCase()] = operation(route);
    if (route.head !== undefined) methods["head"] = headOf(route, route.head);
  }
  return {
    openapi: "3.1.0",
    info: { title: "Holdfast", version, description: DESCRIPTION, license: { name: "MIT", identifier: "MIT" } },
    servers: [{ url: "/" }],
    paths,
    security: [{}, { token: [] }, { password: [] }],
    components: { schemas: ANSWERS, securitySchemes: SECURITY },
  };
}

interface Response {
  readonly description: string;
  readonly headers?: object;
  readonly content?: object;
}

interface Operation {
  readonly operationId: string;
  readonly summary: string;
  readonly description?: string;
  readonly parameters?: readonly object[];
  readonly requestBody?: object;
  readonly responses: Readonly<Record<string, Response>>;
}

function operation({ name, summary, path, query, headers, body, answers, refusals, forApps }: Route): Operation {
  const parameters = [
    ...parametersOf(path).map((id) => ({ name: id, in: "path", required: true, schema: id === "key" ? KEY : TEXT })),
    ...Object.entries(query ?? {}).map(([id, schema]) => ({ name: id, in: "query", schema })),
    // OpenAPI derives Accept from the content types of the responses.
    ...Object.entries(headers ?? {})
      .filter(([id]) => id !== "Accept")
      .map(([id, description]) => ({ name: id, in: "header", description, schema: TEXT })),
  ];
  return {
    operationId: name,
    summary,
    ...(forApps && { description: "An application's token may use it, and reaches only its own keys." }),
    ...(parameters.length > 0 && { parameters }),
    ...(body && { requestBody: { required: true, content: contentOf(body.schema, body.bytes === true) } }),
    responses: {
      ...Object.fromEntries(Object.entries(answers).map(([status, form]) => [status, answer(form)])),
      ...(REDIRECTED.test(path) && { 307: REDIRECT }),
      ...Object.fromEntries((refusals ?? []).map((status) => [status, problem(STATUS_CODES[status] ?? "refused")])),
      default: problem("any other error"),
    },
  };
}

/** The same without bodies. */
function headOf(route: Route, name: string): object {
  const get = operation(route);
  const responses = Object.entries(get.responses).map(([status, { content: _content, ...rest }]) => [status, rest]);
  const summary = `${route.summary}: its header fields alone`;
  return { ...get, operationId: name, summary, responses: Object.fromEntries(responses) };
}

function contentOf(schema: Schema, bytes: boolean): object {
  return { "application/json": { schema, example: exampleOf(schema) }, ...(bytes && { "*/*": {} }) };
}

function answer({ description, json, types, headers }: AnswerForm): Response {
  const content = {
    ...(json !== undefined && { "application/json": { schema: ref(json), example: exampleOf(ref(json)) } }),
    ...Object.fromEntries((types ?? []).map((type) => [type, {}])),
  };
  return {
    description,
    ...(headers && { headers: Object.fromEntries(headers.map((name) => [name, HEADERS[name]])) }),
    ...(Object.keys(content).length > 0 && { content }),
  };
}

function problem(description: string): Response {
  return { description, content: PROBLEM_CONTENT };
}
