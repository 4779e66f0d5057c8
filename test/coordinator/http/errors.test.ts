// All errors have the same form, whether they come from the core, a schema, fastify or Node's HTTP
// parser.
import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { FROM_COORDINATOR } from "../../../coordinator/http/callers.ts";
import { ERRORS, type ErrorCode } from "../../../shared/errors.ts";
import { SAVED_AS } from "../../support/saved-as.ts";
import { always, closeAll, serveFake, silent, type Api } from "./rest.ts";

/** A coordinator that answers every operation with ok. */
let api: Api;

beforeAll(async () => {
  api = await serveFake(always({ status: "ok", version: "1.1" }));
});
afterAll(closeAll);

describe("C8: errors of the core", () => {
  test("every code has its status, retryable and outcome", async () => {
    let code: ErrorCode = "NO_QUORUM";
    const refusing = await serveFake((answered) =>
      always({ status: "error", message: "so it is", code, outcome: ERRORS[code].outcome })(answered),
    );
    for (code of Object.keys(ERRORS) as ErrorCode[]) {
      const { http, retryable, outcome } = ERRORS[code];
      // Such a request is never forwarded.
      const { json, headers, status } = await refusing.put("/keys/a", { value: "1" }, FROM_COORDINATOR);
      expect([status, json]).toEqual([
        http,
        expect.objectContaining({ status: http, code, retryable, outcome, detail: "so it is", type: `/docs#${code}` }),
      ]);
      expect(headers.get("content-type")).toBe("application/problem+json; charset=utf-8");
      expect(headers.get("retry-after")).toBe(http === 429 || http === 503 ? "1" : null);
    }
  });

  test("an unknown outcome of a write stays unknown; a read had no effect", async () => {
    const api = await serveFake(always({ status: "error", code: "TIMEOUT", message: "late" }));
    expect((await api.put("/keys/a", { value: "1" })).json).toMatchObject({ status: 504, outcome: "unknown" });
    expect((await api.ask("DELETE", "/keys/a")).json).toMatchObject({ status: 504, outcome: "unknown" });
    expect((await api.get("/keys/a")).json).toMatchObject({ status: 504, outcome: "failed" });
  });

  test("if the core never answers, the outcome of a write is unknown", async () => {
    const api = await serveFake(silent());
    const { json } = await api.put("/keys/a?timeoutMs=1", { value: "1" });
    expect(json).toMatchObject({ status: 504, code: "TIMEOUT", outcome: "unknown" });
  });

  test("if the core has stopped, a write has failed", async () => {
    const api = await serveFake(() => ({ send: () => false, close: () => {} }));
    expect((await api.put("/keys/a", { value: "1" })).json).toMatchObject({
      status: 503,
      code: "SHUTTING_DOWN",
      outcome: "failed",
    });
  });

  test("an unexpected error gets 500 without its message, and is reported with the request's id", async () => {
    const reports: string[] = [];
    const api = await serveFake(
      () => {
        throw new Error("secret");
      },
      { report: (text) => reports.push(text) },
    );
    const { json, text } = await api.get("/keys/a", { "x-request-id": "mine-1" });
    expect(json).toMatchObject({ status: 500, code: "INTERNAL", requestId: "mine-1" });
    expect(text).not.toContain("secret");
    expect(reports).toEqual(["request mine-1: GET /keys/a"]);
  });
});

describe("errors of the request", () => {
  test.each([
    ["GET", "/console", 404, "NO_SUCH_PATH"],
    ["GET", "/nowhere/else?x=1", 404, "NO_SUCH_PATH"],
    ["PROPFIND", "/nowhere", 404, "NO_SUCH_PATH"],
    ["POST", "/keys/a", 405, "METHOD_NOT_ALLOWED"],
    ["PATCH", "/keys/a/b", 405, "METHOD_NOT_ALLOWED"],
    ["OPTIONS", "/keys/a", 405, "METHOD_NOT_ALLOWED"],
    ["PROPFIND", "/keys/a", 405, "METHOD_NOT_ALLOWED"],
    ["DELETE", "/admin/nodes", 405, "METHOD_NOT_ALLOWED"],
    ["GET", "/keys/a?consistency=most", 400, "BAD_REQUEST"],
    ["GET", "/keys/a?consistancy=all", 400, "BAD_REQUEST"],
    ["GET", "/keys/a?timeoutMs=0", 400, "BAD_REQUEST"],
    ["GET", "/keys/a?timeoutMs=60001", 400, "BAD_REQUEST"],
  ])("%s %s is %i %s", async (method, target, status, code) => {
    expect((await api.ask(method, target)).json).toMatchObject({
      status,
      code,
      retryable: false,
      outcome: "failed",
    });
  });

  test("405 lists the methods of the path", async () => {
    const allow = async (method: string, path: string): Promise<string | null> =>
      (await api.ask(method, path)).headers.get("allow");
    expect(await allow("POST", "/keys/a")).toBe("PUT, GET, HEAD, DELETE");
    expect(await allow("PUT", "/keys")).toBe("GET, HEAD");
    expect(await allow("GET", "/admin/replicas")).toBe("PUT");
    expect(await allow("GET", "/admin/nodes/A")).toBe("DELETE");
  });

  test.each([
    ["not JSON", '{"value": "1"', "not JSON"],
    ["empty", "", "object"],
    ["not UTF-8", new Uint8Array([0x22, 0xff, 0x22]), "UTF-8"],
    ["not an object", '"1"', "object"],
    ["null", "null", "object"],
    ["without a value", "{}", "value"],
    ["a document", '{"name": "Ann"}', "send it as text/plain"],
    ["a list", "[1, 2]", "send it as text/plain"],
    ["with a number", '{"value": 5}', 'body/value: must be string or {"base64": …}'],
    ["with null", '{"value": null}', 'body/value: must be string or {"base64": …}'],
    ["with other JSON", '{"value": {"a": 1}}', 'body/value: must be string or {"base64": …}'],
    [
      "with an unknown field",
      '{"value": "1", "ifAbsent": true}',
      'does not know "ifAbsent"; it has consistency, value, ',
    ],
    ["with an unknown level", '{"value": "1", "consistency": "two"}', "must be one of one, quorum, all"],
    ["with an unpaired surrogate", '{"value": "\\ud800"}', "surrogate"],
    ["with a list for a level", '{"value": "1", "consistency": ["all"]}', "consistency"],
    ["nested 500,000 levels deep", "[".repeat(500_000), "JSON"],
  ])("a JSON body gets 400 if it is: %s", async (_name, body, word) => {
    const answer = await api.put("/keys/a", body, { "content-type": "Application/JSON; charset=utf-8" });
    expect(answer.json).toMatchObject({ status: 400, code: "BAD_REQUEST", outcome: "failed" });
    expect(answer.json["detail"]).toContain(word);
  });

  test.each([
    ['{"value": "my secret', "the body is not JSON at position 20"],
    ['{"value": secret at position 5}', "the body is not JSON; "],
    ["value=secret", "the body is not JSON; "],
  ])("the error for JSON that is malformed does not repeat it: %s", async (body, detail) => {
    const answer = await api.put("/keys/a", body, { "content-type": "application/json" });
    expect(answer.json["detail"]).toContain(detail);
    expect(answer.text).not.toMatch(/secret|sec/);
  });

  test("a body with another type than JSON, or with an encoding, gets 415", async () => {
    const text = { "content-type": "text/plain" };
    for (const [method, target] of [
      ["POST", "/batch"],
      ["POST", "/atomic"],
      ["POST", "/admin/nodes"],
      ["PUT", "/admin/replicas"],
    ] as const) {
      const answer = await api.ask(method, target, { body: "{}", headers: text });
      expect(answer.json, target).toMatchObject({ status: 415, code: "UNSUPPORTED_MEDIA_TYPE" });
      expect(answer.json["detail"], target).toContain("application/json");
    }
    const zipped = await api.put("/keys/a", "x", { ...text, "content-encoding": "gzip" });
    expect(zipped.json).toMatchObject({ status: 415, code: "UNSUPPORTED_MEDIA_TYPE" });
    expect((await api.put("/keys/a", "x", { ...text, "content-encoding": "identity" })).status).toBe(200);
  });

  test.each([
    ["POST", "/batch", { operations: [{ op: "del", key: "a" }] }, 'body/operations/0: "op" must be one of get, put, '],
    ["POST", "/atomic", { changes: [{ op: "append", key: "a" }] }, '"op" must be one of put, delete, increment'],
    ["POST", "/atomic", { checks: [{ key: "a", version: 5 }] }, "body/checks/0/version: must be string or null"],
    ["POST", "/admin/plan", { change: "addNode" }, '"change" must be one of addnode, removenode, setreplica'],
    ["POST", "/keys/a/expire", { ttlMs: "5" }, "body/ttlMs: must be integer or null"],
    ["GET", "/keys?limt=5", undefined, 'query: does not know "limt"; it has prefix, limit, '],
    ["GET", "/keys/100%", undefined, "Write a % in a key as %25"],
  ])("%s %s %j is refused with what is expected", async (method, target, body, words) => {
    const { json } = await api.ask(method, target, body && { body });
    expect(json).toMatchObject({ status: 400, detail: expect.stringContaining(words) as string });
  });

  test.for(SAVED_AS)("a JSON body may be %s, and is checked as text", async ([, encode]) => {
    const headers = { "content-type": "application/json" };
    expect((await api.put("/keys/a", encode('{"value":"é😀"}'), headers)).status).toBe(200);
    const inexact = await api.ask("POST", "/streams/s", { headers, body: encode('{"value":9007199254740993}') });
    expect(inexact.json).toMatchObject({ status: 400, detail: expect.stringContaining("would be rounded") as string });
  });

  test("a JSON type without a body is a request without a body", async () => {
    const headers = { "content-type": "application/json" };
    expect((await api.ask("DELETE", "/keys/a", { headers })).status).toBe(200);
    expect((await api.ask("POST", "/keys/a/increment", { headers })).status).toBe(200);
    expect((await api.ask("POST", "/keys/a/append", { headers })).status).toBe(400);
  });

  test("a missing JSON body gets 400", async () => {
    for (const [method, target] of [
      ["POST", "/batch"],
      ["POST", "/atomic"],
      ["POST", "/admin/nodes"],
      ["PUT", "/admin/replicas"],
    ] as const)
      expect((await api.ask(method, target)).status, target).toBe(400);
  });
});

describe("the request's id", () => {
  test("comes from the client if it is short and plain, and is a new one otherwise", async () => {
    const idFor = async (given?: string): Promise<string> => {
      const { headers } = await api.get("/nowhere", given === undefined ? {} : { "x-request-id": given });
      return headers.get("x-request-id") ?? "";
    };
    expect(await idFor("trace:1.a-B_2")).toBe("trace:1.a-B_2");
    for (const given of ["with space", "x".repeat(129), "<script>"]) expect(await idFor(given)).not.toBe(given);
    expect(await idFor()).not.toBe(await idFor());
  });
});

/** Sends text, and returns everything that comes back until the connection closes. */
function raw(api: Api, text: string): Promise<string> {
  return new Promise((resolve, reject) => {
    let said = "";
    const socket = connect({ port: api.server.port, host: "127.0.0.1" }, () => socket.write(text));
    socket.setEncoding("utf8").on("data", (chunk) => (said += chunk));
    socket.on("close", () => resolve(said)).on("error", reject);
  });
}

describe("malformed HTTP", () => {
  const problem = (status: number, code: string): RegExp =>
    new RegExp(`^HTTP/1\\.1 ${status} [\\s\\S]*application/problem\\+json[\\s\\S]*"code":"${code}"`);

  test.each([
    ["an NDJSON line", '{"id":1,"op":"ping"}\n\n', 400, "BAD_REQUEST"],
    ["an unknown method", "STEAL / HTTP/1.1\r\nHost: localhost\r\n\r\n", 400, "BAD_REQUEST"],
    [
      "two lengths",
      "PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
      400,
      "BAD_REQUEST",
    ],
    [
      "a length and chunks",
      "PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n",
      400,
      "BAD_REQUEST",
    ],
    [
      "a header field that is too long",
      `GET / HTTP/1.1\r\nHost: localhost\r\nX: ${"y".repeat(20_000)}\r\n\r\n`,
      431,
      "HEADERS_TOO_LARGE",
    ],
    ["no Host", "GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n", 400, "BAD_REQUEST"],
  ])("%s gets an error of the same form, and the connection closes", async (_name, text, status, code) => {
    expect(await raw(api, text)).toMatch(problem(status, code));
  });

  const put = (fields: string, body: string): string =>
    `PUT /keys/a HTTP/1.1\r\nHost: localhost\r\n${fields}\r\n\r\n${body}`;

  test.each([
    ["a length that counts characters", put("Content-Length: 5", "Grüße!!")],
    ["a body without a length", 'POST /keys/a/increment HTTP/1.1\r\nHost: localhost\r\n\r\n{"by":5}'],
    ["a long header behind it", `${put("Content-Length: 1", "x")}GET / HTTP/1.1\r\nX: ${"y".repeat(17_000)}`],
    ["a broken chunk behind it", put("Content-Length: 1", "x") + put("Transfer-Encoding: chunked", "zz\r\n")],
  ])("a write with %s is running, and is not reported as failed", async (name, text) => {
    const waiting = await serveFake(silent());
    const expected = name.includes("chunk") ? /^$/ : /^HTTP\/1\.1 504 [^]*"code":"LOST"[^]*"outcome":"unknown"/;
    expect(await raw(waiting, text)).toMatch(expected);
  });

  test.each([
    ["Content-Range: bytes 8-9/10\r\nContent-Length: 2", "89", 400],
    ["Content-Range: bytes 0-1/10\r\nContent-Length: 2", "01", 400],
    ["Content-Range: bytes 0-1/*\r\nContent-Length: 2", "01", 400],
    ["Content-Range: bytes 0-1/2\r\nContent-Length: 2", "01", 200],
    ["Content-Range: bytes */0\r\nContent-Type: application/octet-stream\r\nContent-Length: 0", "", 200],
    ["Transfer-Encoding: gzip, chunked", "1\r\nx\r\n0\r\n\r\n", 415],
    ["Transfer-Encoding: Chunked", "1\r\nx\r\n0\r\n\r\n", 200],
  ])("a body is only stored if it is the value itself: %j", async (fields, body, status) => {
    expect(await raw(api, put(`Connection: close\r\n${fields}`, body))).toContain(`HTTP/1.1 ${status} `);
  });
});
