// Plain requests are answered without fastify. An empty query (`?`) makes fastify answer the same
// request, so the two ways can be compared.
import { afterAll, expect, test } from "vitest";
import { always, closeAll, type HttpAnswer, type RequestParts, serveFake } from "./rest.ts";

afterAll(closeAll);

const FOUND = { status: "ok", version: "1.1", value: "Grün" };
const ABSENT = { status: "error", code: "NOT_FOUND", message: "no value" };
const JSON_BODY = { "content-type": "application/json" };

/** Everything that a client sees, except what differs in each answer. */
function seen({ status, headers, text }: HttpAnswer): object {
  const id = headers.get("x-request-id") ?? "";
  const fields = [...headers].filter(([name]) => name !== "date");
  return JSON.parse(JSON.stringify({ status, fields, text }).replaceAll(id, "id")) as object;
}

test.each<[string, string, RequestParts?, object?]>([
  ["GET", "a"],
  ["GET", "a%2Fb%20%C3%BC/c"],
  ["GET", "%ff"],
  ["GET", "a", {}, ABSENT],
  ["GET", "a", { headers: { accept: "application/octet-stream" } }],
  ["GET", "a", { headers: { accept: "image/png" } }],
  ["GET", "a", { headers: { "if-none-match": '"1.1"' } }],
  ["GET", "a", { headers: { origin: "http://elsewhere.example" } }],
  ["PUT", "a", { body: { value: "1" } }],
  ["PUT", "a", { body: { value: "1", ttl: 5 } }],
  ["PUT", "a", { body: '{"value": "1"', headers: JSON_BODY }],
  ["PUT", "a", { body: "", headers: JSON_BODY }],
  ["PUT", "a", { body: "1" }],
  ["PUT", "a", { body: "1", headers: { "content-type": "image/png" } }],
  ["PUT", "a", { body: "1", headers: { "content-encoding": "gzip" } }],
  ["PUT", "a", { body: "1", headers: { "if-match": "1" } }],
  ["PUT", "a"],
  ["DELETE", "a"],
  ["DELETE", "a", { headers: { "if-match": '"1.1"' } }],
  ["DELETE", "a", {}, { status: "error", code: "NOT_LEADER", message: "", leaderHttp: "127.0.0.1:1" }],
])("%s /keys/%s %j: the same answer with and without a query", async (method, key, parts = {}, answer = FOUND) => {
  const api = await serveFake(always(answer));
  const [plain, other] = [`/keys/${key}`, `/keys/${key}?`];
  const expected = JSON.stringify(seen(await api.ask(method, other, parts))).replaceAll(`${other}"`, `${plain}"`);
  expect(JSON.stringify(seen(await api.ask(method, plain, parts)))).toBe(expected);
});
