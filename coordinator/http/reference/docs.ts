// Serves the API reference: as OpenAPI at /openapi.json, and as a page at /docs.
//
// The page is plain HTML in the console's style, made from the same routes, schemas and error table
// as the OpenAPI document. It works without scripts.

import { ERRORS, KvError } from "../../../shared/errors.ts";
import { ref } from "../../../shared/protocol/answers/schema.ts";
import { problemOf } from "../error-answers.ts";
import { PAGE_HEADERS } from "../console/page.ts";
import { curlOf, exampleOf, exampleRequest } from "./examples.ts";
import { openApi } from "./openapi.ts";
import type { Route } from "../routes.ts";
import type { Properties } from "../schemas.ts";
import type { Schema } from "../../../shared/protocol/answers/schema.ts";

/** A placeholder, replaced with the origin of each request. */
const ORIGIN = "http://localhost:8001";

/** Lists of up to this many fields are open. */
const FIELDS_SHOWN = 3;
/** Larger bounds are only there to keep numbers exact. */
const MAXIMUM_SHOWN = 1_000_000;

const GROUPS = [
  { id: "keys", title: "Keys", paths: /^\/(?:keys|batch|atomic|watch)\b/ },
  { id: "streams", title: "Streams", paths: /^\/streams\b/ },
  { id: "applications", title: "Applications", paths: /^\/(?:apps|usage|hotkeys)\b/ },
  { id: "cluster", title: "Cluster", paths: /^\/admin\b/ },
  {
    id: "health",
    title: "Health and metrics",
    paths: /^\/(?!apps|usage|hotkeys|keys|batch|atomic|watch|streams|admin)/,
  },
];

/**
 * @param routes All other routes.
 * @param version Of this software.
 */
export function docsRoutes(routes: readonly Route[], version: string): Route[] {
  let text: string | undefined;
  let html: string | undefined;
  const description: Route = {
    method: "GET",
    path: "/openapi.json",
    name: "openapi",
    forApps: true,
    summary: "This API reference as OpenAPI 3.1",
    answers: { 200: { description: "the document", types: ["application/json"] } },
    handle: async (_request, reply) =>
      reply.type("application/json; charset=utf-8").send((text ??= JSON.stringify(openApi(all, version)))),
  };
  const page: Route = {
    method: "GET",
    path: "/docs",
    name: "docs",
    forApps: true,
    summary: "This API reference as a web page",
    answers: { 200: { description: "the page", types: ["text/html"] } },
    handle: async ({ protocol, host }, reply) =>
      reply
        .headers(PAGE_HEADERS)
        .type("text/html; charset=utf-8")
        .send((html ??= pageOf(all, version)).replaceAll(ORIGIN, escaped(`${protocol}://${host}`))),
  };
  const all = [...routes, description, page];
  return [description, page];
}

function pageOf(routes: readonly Route[], version: string): string {
  const groups = GROUPS.map((group) => ({ ...group, routes: routes.filter(({ path }) => group.paths.test(path)) }));
  const contents = groups.map(({ id, title, routes: calls }) => {
    const links = calls.map((route) => `<li><a href="#${route.name}">${nameOf(route)}</a></li>`);
    return `<li><a href="#${id}">${title}</a><ul>${links.join("")}</ul></li>`;
  });
  const sections = groups.map(
    ({ id, title, routes: calls }) => `<h2 id="${id}">${title}</h2>\n${calls.map(callOf).join("\n")}`,
  );
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark"><title>Holdfast API</title>
<link rel="icon" href="console/icon.svg" type="image/svg+xml">
<link rel="stylesheet" href="console/styles/colors.css"><link rel="stylesheet" href="console/styles/frame.css"><link rel="stylesheet" href="console/styles/docs.css">
<script type="module" src="console/theme.js"></script><script type="module" src="console/docs.js"></script></head>
<body><a class="skip" href="#main">Skip to the calls</a>
<header class="top"><div class="brand"><img src="console/icon.svg" alt="" width="28" height="28"><h1>Holdfast API</h1>
<span class="muted mono">${escaped(version)}</span></div>
<nav aria-label="Other pages"><a href="./">Console</a><a href="openapi.json">OpenAPI</a></nav>
<div class="top-right"><button id="theme" type="button" class="icon-button" aria-label="Theme">◐</button></div></header>
<div class="docs"><nav class="contents" aria-label="Contents"><ul class="plain">${contents.join("")}<li><a href="#errors">Errors</a></li></ul></nav>
<main id="main" tabindex="-1">
<div class="intro"><p>All calls take and return JSON. A standby forwards them to the leader, but redirects <code>/admin</code>: <code>curl --location-trusted</code> follows that.
If the cluster has a token, add <code>-H 'Authorization: Bearer TOKEN'</code>.</p></div>
${sections.join("\n")}
<h2 id="errors">Errors</h2>
<section class="card"><p>Match errors by <code>code</code>. With the outcome <b>failed</b>, the request had no effect. With <b>unknown</b>, it may have
been applied: read the key to find out.</p>
${block("An error", json(notFound()))}
<div class="scroll" role="region" aria-label="Table of errors" tabindex="0"><table><thead><tr><th>Code</th><th>Status</th><th>Outcome</th><th>Retry</th><th>Meaning</th></tr></thead><tbody>
${Object.entries(ERRORS).map(errorRow).join("\n")}
</tbody></table></div></section></main></div></body></html>
`;
}

function nameOf({ method, path }: Route): string {
  return `<span class="method ${method.toLowerCase()}">${method}</span> <code>${escaped(path)}</code>`;
}

function callOf(route: Route): string {
  const { name, summary, body, answers, refusals = [] } = route;
  const who = route.forApps ? " An application's token may use it." : "";
  const answered = Object.entries(answers).map(([status, { description }]) => `${status}: ${description}`);
  const [[status, form] = ["200", undefined]] = Object.entries(answers);
  const example = form?.json === undefined ? "" : block(`Answer ${status}`, json(exampleOf(ref(form.json))));
  return `<section class="card call" id="${name}"><div class="about"><h3>${nameOf(route)}</h3><p>${escaped(summary)}.${who}</p></div>
<div class="example">${block("Request", curlOf(exampleRequest(route), ORIGIN))}${example}</div>
<div class="more">${fieldsTable(route)}
${body?.bytes === true ? "<p>With any other <code>Content-Type</code>, the body is stored as raw bytes.</p>" : ""}
<p class="muted small">${escaped(answered.join("; "))}.${refusals.length > 0 ? ` Errors: ${refusals.join(", ")}.` : ""}</p></div></section>`;
}

/** Query, header and body fields. A long list starts collapsed. */
function fieldsTable({ query = {}, headers = {}, body }: Route): string {
  const fields = new Map<string, { readonly places: string[]; readonly words: string }>();
  const add = (name: string, place: string, words: string): void => {
    const known = fields.get(name);
    if (known) known.places.push(place);
    else fields.set(name, { places: [place], words });
  };
  for (const [name, schema] of Object.entries(query)) add(name, "query", wordsOf(schema));
  for (const [name, words] of Object.entries(headers)) add(name, "header", words);
  for (const [name, schema] of Object.entries(bodyFieldsOf(body?.schema ?? {}))) add(name, "body", wordsOf(schema));
  const rows = [...fields].map(
    ([name, { places, words }]) =>
      `<div><dt><code>${escaped(name)}</code> <span class="muted">${places.join(" or ")}</span></dt><dd>${escaped(words)}</dd></div>`,
  );
  if (rows.length === 0) return "";
  const title = rows.length === 1 ? "1 field" : `${rows.length} fields`;
  return `<details${rows.length <= FIELDS_SHOWN ? " open" : ""}><summary>${title}</summary><dl>${rows.join("")}</dl></details>`;
}

/** Focusable, so that it can be scrolled with the keyboard. */
function block(title: string, text: string): string {
  return `<figure><figcaption>${title}</figcaption><pre tabindex="0" aria-label="${title}">${escaped(text)}</pre></figure>`;
}

/** The fields of all variants of a body. */
function bodyFieldsOf({ properties, oneOf = [] }: Schema): Properties {
  const forms = [{ properties }, ...(oneOf as readonly Schema[])];
  return Object.assign({}, ...forms.map((form) => form.properties)) as Properties;
}

function wordsOf({ type, enum: choices, minimum, maximum, description }: Schema): string {
  const kind = Array.isArray(choices) ? choices.join(" | ") : typeof type === "string" ? type : "";
  const isBounded = typeof minimum === "number" && typeof maximum === "number" && maximum <= MAXIMUM_SHOWN;
  const range = isBounded ? ` ${minimum}–${maximum}` : "";
  return [`${kind}${range}`, description].filter((part) => typeof part === "string" && part !== "").join(": ");
}

function json(value: unknown): string {
  return JSON.stringify(value, null, 2);
}

function notFound(): object {
  const error = new KvError("NOT_FOUND", "there is no value under the key pear");
  return problemOf(error, { safe: true, requestId: "5f0c-12" }).body;
}

function errorRow([code, { http, outcome, retryable, meaning }]: readonly [
  string,
  (typeof ERRORS)[keyof typeof ERRORS],
]): string {
  const cells = [`<code>${code}</code>`, http, outcome, retryable ? "yes" : "no", escaped(meaning)];
  return `<tr id="${code}">${cells.map((cell) => `<td>${cell}</td>`).join("")}</tr>`;
}

function escaped(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll('"', "&quot;");
}
