// The OpenAPI document, and the page at /docs that shows it.
import { Validator } from "@seriousme/openapi-schema-validator";
import { Ajv2020 } from "ajv/dist/2020.js";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ERRORS } from "../../../shared/errors.ts";
import { always, closeAll, serveFake, type Api } from "./rest.ts";

let api: Api;

beforeAll(async () => {
  api = await serveFake(always({ status: "ok" }), { version: "1.2.3" });
});
afterAll(closeAll);

test("the document is valid OpenAPI 3.1", async () => {
  const validator = new Validator();
  const { valid, errors } = await validator.validate({ ...api.document });
  expect(errors).toBeUndefined();
  expect([valid, validator.version]).toEqual([true, "3.1"]);
});

test("every schema exists and is used, and operation ids are unique", () => {
  const { components, paths } = api.document;
  const references = [...JSON.stringify(api.document).matchAll(/"#\/components\/schemas\/(\w+)"/g)].map(
    ([, name]) => name,
  );
  expect(new Set(references)).toEqual(new Set(Object.keys(components.schemas)));
  const names = Object.values(paths).flatMap((methods) => Object.values(methods).map(({ operationId }) => operationId));
  expect(new Set(names).size).toBe(names.length);
});

test("the document has exactly these calls", () => {
  const calls = Object.entries(api.document.paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`),
  );
  expect(calls.sort()).toEqual(
    [
      "PUT /keys/{key}",
      "POST /keys/{key}/append",
      "POST /keys/{key}/expire",
      "POST /keys/{key}/increment",
      "GET /keys/{key}",
      "HEAD /keys/{key}",
      "DELETE /keys/{key}",
      "GET /keys",
      "GET /count",
      "GET /watch",
      "GET /streams/{name}",
      "POST /streams/{name}",
      "POST /batch",
      "POST /atomic",
      "GET /usage",
      "GET /hotkeys",
      "GET /apps",
      "POST /apps",
      "GET /apps/{app}",
      "DELETE /apps/{app}",
      "POST /apps/{app}/tokens",
      "DELETE /apps/{app}/tokens/{token}",
      "GET /admin/status",
      "GET /admin/nodes",
      "GET /admin/ring",
      "GET /admin/slowlog",
      "GET /admin/where",
      "GET /admin/operations",
      "GET /admin/operations/{id}",
      "DELETE /admin/operations/{id}",
      "POST /admin/nodes",
      "DELETE /admin/nodes/{id}",
      "PUT /admin/replicas",
      "POST /admin/plan",
      "POST /admin/repair",
      "GET /admin/repair",
      "POST /admin/stepdown",
      "GET /livez",
      "GET /metrics",
      "GET /readyz",
      "GET /openapi.json",
      "GET /docs",
    ].sort(),
  );
});

test("every example matches its schema", () => {
  const ajv = new Ajv2020({ strict: false });
  ajv.addSchema(api.document, "api");
  const examples = [...contentsOf(api.document.paths)];
  expect(examples.length).toBeGreaterThan(20);
  for (const { schema, example } of examples) {
    const { $ref } = schema as { readonly $ref?: string };
    const validate = ajv.compile($ref === undefined ? schema : { $ref: `api${$ref}` });
    expect(validate(example), `${JSON.stringify(example)}: ${ajv.errorsText(validate.errors)}`).toBe(true);
  }
});

interface Content {
  readonly schema: object;
  readonly example: unknown;
}

/** All parts of the document that have a schema and an example. */
function* contentsOf(value: unknown): Generator<Content> {
  if (typeof value !== "object" || value === null) return;
  if ("schema" in value && "example" in value) yield value as Content;
  else for (const part of Object.values(value)) yield* contentsOf(part);
}

test("the page loads only files of this server, and none of its links is broken", async () => {
  const { text, headers } = await api.get("/docs");
  expect(text).not.toMatch(/<iframe|url\(|@import|\son\w+=|\sstyle=|<script>/i);
  expect(headers.get("content-security-policy")).toMatch(/^default-src 'none'; script-src 'self'; style-src 'self';/);
  const targets = new Set([...text.matchAll(/(?:href|src)="([^"]*)"/g)].map(([, target]) => target ?? ""));
  expect(targets).toContain("console/styles/docs.css");
  for (const target of targets) {
    if (target.startsWith("#")) expect(text).toContain(`id="${target.slice(1)}"`);
    else expect((await fetch(new URL(target, `${api.server.url}/docs`), { method: "HEAD" })).status, target).toBe(200);
  }
});

test("the page explains every call, and every error code at the place where errors link to", async () => {
  const { text } = await api.get("/docs");
  for (const code of Object.keys(ERRORS)) expect(text).toContain(`<tr id="${code}">`);
  for (const path of Object.keys(api.document.paths)) expect(text).toContain(`<code>${path}</code>`);
});
