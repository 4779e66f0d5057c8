// The calls under /keys, against a real coordinator and three real storage nodes.
import fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { KEY_BYTES_MAX, VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import { closeAll, RestCluster, type Api } from "./rest.ts";

let api: Api;

beforeAll(async () => {
  api = (await RestCluster.start(3)).api;
});
afterAll(closeAll);

const BYTES = "application/octet-stream";
let count = 0;
const fresh = (): string => `/keys/fresh-${++count}`;

describe("values", () => {
  test("a value that was sent as JSON comes back as JSON, with its version as ETag", async () => {
    const key = fresh();
    const put = await api.put(key, { value: "Alice", consistency: "all" });
    expect(put.status).toBe(200);
    expect(put.headers.get("etag")).toBe(`"${String(put.json["version"])}"`);
    const got = await api.get(key);
    expect(got.json).toEqual({ key: key.slice(6), value: "Alice", version: put.json["version"] });
    expect(got.headers.get("etag")).toBe(put.headers.get("etag"));
  });

  test.each(["", "?timeoutMs=30000"])(
    "caches keep no value, because its ETag does not identify the body",
    async (query) => {
      const key = fresh();
      const etag = (await api.put(key, { value: "Alice" })).headers.get("etag") ?? "";
      for (const headers of [{}, { accept: BYTES }, { "if-none-match": etag }])
        expect((await api.get(key + query, headers)).headers.get("cache-control")).toBe("private, no-store");
    },
  );

  test("raw bytes come back unchanged", async () => {
    const key = fresh();
    const bytes = fc.uint8Array({ maxLength: 300 });
    await fc.assert(
      fc.asyncProperty(bytes, async (value) => {
        expect((await api.put(key, value, { "content-type": "image/png" })).status).toBe(200);
        const got = await api.get(key, { accept: BYTES });
        expect(got.headers.get("content-type")).toBe(BYTES);
        expect(new Uint8Array(got.bytes)).toEqual(value);
      }),
      { numRuns: 60 },
    );
  });

  test("text stays text, even with a byte order mark, and other bytes are base64 in JSON", async () => {
    const key = fresh();
    await api.put(key, "\uFEFFgrün", { "content-type": "text/plain" });
    expect((await api.get(key)).json["value"]).toBe("\uFEFFgrün");
    await api.put(key, new Uint8Array([0xff, 0x00]), { "content-type": BYTES });
    expect((await api.get(key)).json["value"]).toEqual({ base64: "/wA=" });
    await api.put(key, { value: { base64: "/wE=" } });
    expect([...(await api.get(key, { accept: BYTES })).bytes]).toEqual([0xff, 0x01]);
  });

  test("a value can have the maximum size, as bytes and as base64, and one byte more gets 413", async () => {
    const key = fresh();
    const largest = Buffer.alloc(VALUE_BYTES_MAX_DEFAULT, 0x81);
    expect((await api.put(key, largest, { "content-type": BYTES })).status).toBe(200);
    expect((await api.get(key, { accept: BYTES })).bytes.equals(largest)).toBe(true);
    expect((await api.put(key, { value: { base64: largest.toString("base64") } })).status).toBe(200);
    const beyond = Buffer.alloc(VALUE_BYTES_MAX_DEFAULT + 1);
    for (const [body, type] of [
      [beyond, BYTES],
      [JSON.stringify({ value: { base64: beyond.toString("base64") } }), "application/json"],
      [JSON.stringify({ value: "x".repeat(2 * VALUE_BYTES_MAX_DEFAULT) }), "application/json"],
    ] as const) {
      const refused = await api.put(key, body, { "content-type": type });
      expect(refused.json).toMatchObject({ status: 413, code: "TOO_LARGE", outcome: "failed", retryable: false });
      expect(refused.json["detail"]).toContain(String(VALUE_BYTES_MAX_DEFAULT));
    }
  });

  test("a value of the maximum size can consist of control characters, which are six times longer in JSON", async () => {
    const key = fresh();
    const text = "\u0001".repeat(VALUE_BYTES_MAX_DEFAULT);
    expect((await api.put(key, text, { "content-type": "text/plain" })).status).toBe(200);
    expect((await api.get(key, { accept: BYTES })).bytes.equals(Buffer.from(text))).toBe(true);
  });

  test("a value can be empty, but a request without a body gets 400", async () => {
    const key = fresh();
    expect((await api.put(key, "", { "content-type": "text/plain" })).status).toBe(200);
    expect((await api.get(key)).json["value"]).toBe("");
    expect((await api.ask("PUT", fresh())).json).toMatchObject({ status: 400, code: "BAD_REQUEST" });
  });
});

describe("keys", () => {
  test("a key is any percent-encoded text, and `/` needs no encoding", async () => {
    expect((await api.put("/keys/a/b%2Fc", { value: "1" })).json["key"]).toBe("a/b/c");
    expect((await api.get("/keys/a%2fb/c")).json["value"]).toBe("1");
    expect((await api.put("/keys/a%252Fb", { value: "2" })).json["key"]).toBe("a%2Fb");
    const key = fc
      .string({ unit: "grapheme", minLength: 1, maxLength: 40 })
      .filter((text) => text !== "." && text !== "..");
    await fc.assert(
      fc.asyncProperty(key, async (text) => {
        const target = `/keys/${encodeURIComponent(text)}`;
        expect((await api.put(target, { value: text })).json["key"]).toBe(text);
        expect((await api.get(target)).json).toMatchObject({ key: text, value: text });
      }),
      { numRuns: 60 },
    );
  });

  test("a key has 1 to 1024 bytes", async () => {
    const longest = "é".repeat(KEY_BYTES_MAX / 2);
    expect((await api.put(`/keys/${encodeURIComponent(longest)}`, { value: "" })).status).toBe(200);
    expect((await api.put(`/keys/${encodeURIComponent(longest)}x`, { value: "" })).json).toMatchObject({
      status: 413,
      code: "TOO_LARGE",
    });
    expect((await api.put("/keys/", { value: "" })).json).toMatchObject({ status: 400, code: "BAD_REQUEST" });
  });

  test("a key that is not UTF-8 gets 400", async () => {
    for (const key of ["%ff", "%ED%A0%80", "a%", "%zz"])
      expect((await api.get(`/keys/${key}`)).json).toMatchObject({ status: 400, code: "BAD_REQUEST" });
  });
});

describe("absent keys", () => {
  test("GET, HEAD and DELETE of an absent or deleted key get 404", async () => {
    const key = fresh();
    for (const method of ["GET", "DELETE"])
      expect((await api.ask(method, key)).json).toMatchObject({ status: 404, code: "NOT_FOUND", outcome: "failed" });
    expect((await api.ask("HEAD", key)).status).toBe(404);
    await api.put(key, { value: "here" });
    const head = await api.ask("HEAD", key);
    const got = await api.get(key);
    expect(head.status).toBe(200);
    for (const name of ["etag", "content-length", "content-type"])
      expect(head.headers.get(name)).toBe(got.headers.get(name));
    const deleted = await api.ask("DELETE", key);
    expect([deleted.status, typeof deleted.json["version"]]).toEqual([200, "string"]);
    expect((await api.get(key)).status).toBe(404);
    expect((await api.ask("DELETE", `${key}?consistency=all`)).status).toBe(404);
    expect((await api.ask("DELETE", `${key}?consistency=one`)).status).toBe(200);
  });
});

describe("C7: conditions", () => {
  test("If-None-Match: * only writes if the key is absent", async () => {
    const key = fresh();
    const first = await api.put(key, { value: "1" }, { "if-none-match": "*" });
    expect(first.status).toBe(200);
    const second = await api.put(key, { value: "2" }, { "if-none-match": "*" });
    expect(second.json).toMatchObject({
      status: 412,
      code: "CONDITION_FAILED",
      outcome: "failed",
      version: first.json["version"],
    });
    expect(second.headers.get("etag")).toBe(first.headers.get("etag"));
    expect((await api.get(key)).json["value"]).toBe("1");
  });

  test("If-Match only writes or deletes if the key has that version", async () => {
    const key = fresh();
    const old = (await api.put(key, { value: "1" })).headers.get("etag") ?? "";
    const now = (await api.put(key, "2", { "if-match": old, "content-type": "text/plain" })).headers.get("etag") ?? "";
    expect((await api.put(key, { value: "3" }, { "if-match": old })).status).toBe(412);
    expect((await api.ask("DELETE", key, { headers: { "if-match": old } })).status).toBe(412);
    expect((await api.ask("DELETE", key, { headers: { "if-match": now } })).status).toBe(200);
    const absent = await api.put(key, { value: "4" }, { "if-match": now });
    expect([absent.status, absent.headers.get("etag")]).toEqual([412, null]);
  });

  test.each(['W/"V"', '"V-gzip"', '"V-br"', '"V-zstd"'])(
    "an ETag that a compressing proxy has changed to %s is still good for If-Match",
    async (form) => {
      const key = fresh();
      const etag = form.replace("V", String((await api.put(key, { value: "1" })).json["version"]));
      expect((await api.put(key, { value: "2" }, { "if-match": etag })).status).toBe(200);
      expect((await api.put(key, { value: "3" }, { "if-match": etag })).status).toBe(412);
    },
  );

  test("a delete heeds a condition in its body", async () => {
    const key = fresh();
    const statusWith = async (body: object): Promise<number> => (await api.ask("DELETE", key, { body })).status;
    const { version } = (await api.put(key, { value: "1" })).json;
    expect(await statusWith({ ifValue: "another" })).toBe(412);
    expect(await statusWith({ ifVersion: "1.1000000" })).toBe(412);
    expect(await statusWith({ ifValue: 1 })).toBe(400);
    expect(await statusWith({ ifVersion: version })).toBe(200);
    for (const body of [{ ifValue: "1" }, { ifVersion: null }, { reason: "any other field is ignored" }]) {
      await api.put(key, { value: "1" });
      expect(await statusWith(body)).toBe(200);
    }
  });

  test("If-Match: * only writes if the key has a value", async () => {
    const key = fresh();
    expect((await api.put(key, { value: "1" }, { "if-match": "*" })).status).toBe(412);
    await api.put(key, { value: "2" });
    expect((await api.put(key, { value: "3" }, { "if-match": "*" })).status).toBe(200);
    expect((await api.ask("DELETE", key, { headers: { "if-match": "*" } })).status).toBe(200);
    expect((await api.ask("DELETE", key, { headers: { "if-match": "*" } })).status).toBe(404);
  });

  test("other writes refuse conditions, which they do not have", async () => {
    const key = fresh();
    const headers = { "if-match": '"1.1"' };
    for (const [target, body] of [
      [`${key}/append`, { value: "x" }],
      [`${key}/increment`, {}],
      ["/batch", { operations: [{ op: "put", key: key.slice(6), value: "x" }] }],
      ["/atomic", { changes: [{ op: "put", key: key.slice(6), value: "x" }] }],
    ] as const) {
      const { json } = await api.ask("POST", target, { headers, body });
      expect(json, target).toMatchObject({ status: 400, detail: expect.stringContaining("If-Match") as string });
    }
    expect((await api.get(key)).status).toBe(404);
  });

  test("of many writes on condition of the same version, one succeeds", async () => {
    const key = fresh();
    const etag = (await api.put(key, { value: "start" })).headers.get("etag") ?? "";
    const answers = await Promise.all(
      Array.from({ length: 20 }, (_, index) => api.put(key, { value: String(index) }, { "if-match": etag })),
    );
    expect(answers.filter(({ status }) => status === 200)).toHaveLength(1);
    expect(answers.filter(({ status }) => status === 412)).toHaveLength(19);
  });

  test.each([
    [{ "if-match": "3.1042" }],
    [{ "if-match": '"3.1", "3.2"' }],
    [{ "if-none-match": '"3.1"' }],
    [{ "if-match": '"3.1"', "if-none-match": "*" }],
  ])("%j on a write gets 400", async (headers) => {
    expect((await api.put(fresh(), { value: "1" }, headers)).json).toMatchObject({ status: 400, code: "BAD_REQUEST" });
  });

  test("a condition needs the level quorum or all", async () => {
    const refused = await api.put(`${fresh()}?consistency=one`, { value: "1" }, { "if-none-match": "*" });
    expect(refused.json).toMatchObject({ status: 400, detail: expect.stringContaining("quorum") as string });
  });

  test("a read with If-None-Match gets 304 while the value is the same", async () => {
    const key = fresh();
    const etag = (await api.put(key, { value: "1" })).headers.get("etag") ?? "";
    const same = await api.get(key, { "if-none-match": `"9.9", W/${etag}` });
    expect([same.status, same.text, same.headers.get("etag")]).toEqual([304, "", etag]);
    await api.put(key, { value: "2" });
    expect((await api.get(key, { "if-none-match": etag })).status).toBe(200);
  });
});

test.each(["application/x-www-form-urlencoded", "text/plain", "application/json"])(
  "an empty body is no body, also if the client calls it %s",
  async (type) => {
    const key = fresh();
    const empty = { body: "", headers: { "content-type": type } };
    expect((await api.ask("POST", `${key}/increment`, empty)).json).toMatchObject({ value: "1" });
    expect((await api.ask("POST", `${key}/append`, empty)).status).toBe(400);
    expect((await api.ask("DELETE", key, empty)).status).toBe(200);
  },
);

describe("levels", () => {
  test.each(["one", "quorum", "all"])("%s can be set in the query and in the body", async (level) => {
    const key = fresh();
    expect((await api.put(`${key}?consistency=${level}`, "raw", { "content-type": BYTES })).status).toBe(200);
    expect((await api.put(key, { value: "json", consistency: level })).status).toBe(200);
    const { json, status } = await api.get(`${key}?consistency=all`);
    expect([status, json["value"]]).toEqual([200, "json"]);
    expect((await api.get(`${key}?consistency=${level}&timeoutMs=1000`)).status).toBe(200);
  });

  test("the answer to a read at level one says that it may be stale", async () => {
    const key = fresh();
    await api.put(key, { value: "1", consistency: "all" });
    expect((await api.get(`${key}?consistency=one`)).json).toMatchObject({ value: "1", stale: true });
  });

  test("two different levels in one request get 400", async () => {
    expect((await api.put(`${fresh()}?consistency=one`, { value: "1", consistency: "all" })).status).toBe(400);
  });
});

describe("the type of an answer depends on Accept", () => {
  test.each([
    ["*/*", "application/json"],
    ["text/html, application/*;q=0.9", "application/json"],
    [`${BYTES}, application/json;q=0.5`, BYTES],
    [`application/json;q=0, */*`, BYTES],
  ])("%s gives %s", async (accept, type) => {
    const key = fresh();
    await api.put(key, { value: "1" });
    const got = await api.get(key, { accept });
    expect(got.headers.get("content-type")?.split(";")[0]).toBe(type);
    expect(got.headers.get("vary")).toBe("Accept");
  });

  test("text/html alone gets 406", async () => {
    expect((await api.get(fresh(), { accept: "text/html" })).json).toMatchObject({
      status: 406,
      code: "NOT_ACCEPTABLE",
    });
  });
});

describe("GET /keys", () => {
  test("lists every key with the prefix once, in pages", async () => {
    const names = Array.from({ length: 25 }, (_, index) => `page:${index}/ü`);
    await Promise.all(names.map((name) => api.put(`/keys/${encodeURIComponent(name)}`, { value: "" })));
    await api.ask("DELETE", `/keys/${encodeURIComponent("page:3/ü")}`);
    const seen: unknown[] = [];
    for (let cursor: string | undefined = "", pages = 0; cursor !== undefined; pages++) {
      expect(pages).toBeLessThan(20);
      const query = new URLSearchParams({ prefix: "page:", limit: "7", ...(cursor !== "" && { cursor }) });
      const { json, status } = await api.get(`/keys?${query.toString()}`);
      expect(status).toBe(200);
      const keys = json["keys"] as unknown[];
      expect(keys.length).toBeLessThanOrEqual(7);
      seen.push(...keys);
      cursor = json["cursor"] as string | undefined;
    }
    expect(seen).toHaveLength(24);
    expect(new Set(seen)).toEqual(new Set(names.filter((name) => name !== "page:3/ü")));
  });

  test.each(["limit=0", "limit=1001", "limit=many", "limit=1.5", "prefix=a&prefix=b", "cursor=!", "pre=a"])(
    "?%s gets 400",
    async (query) => {
      expect((await api.get(`/keys?${query}`)).json).toMatchObject({ status: 400, code: "BAD_REQUEST" });
    },
  );
});

test("a range of a scan that cannot be decoded gets 400, and its neighbours in UTF-8 do not", async () => {
  const queries = ["prefix=a~", "prefix=a~&from=", "prefix=a~&to="];
  const targets = [
    ...queries.flatMap((query) => [`/keys?${query}`, `/count?${query}`]),
    "/keys?prefix=a~&cursor=0.up.a~",
  ];
  for (const target of targets) {
    for (const half of ["%ED%A0%BD", "%ed%bf%bf", "50%:%C3%A9", "%20caf%E9"])
      expect((await api.get(target + half)).json).toMatchObject({
        status: 400,
        detail: expect.stringContaining("surrogate"),
      });
    for (const text of ["%ED%9F%BF", "%F0%9F%98%80", "%25ED%25A0%25BD", "100%", "100%effective"])
      expect((await api.get(target + text)).status).toBe(200);
  }
});

test("a cursor can be pasted into a URL, and the leader's own form is valid, too", async () => {
  const keys = ["#", "%41", "&limit=9", "+", "/ ?", "é😀"].map((end) => `pasted~${end}`);
  for (const key of keys) await api.put(`/keys/${encodeURIComponent(key)}`, { value: "" });
  const found: unknown[] = [];
  for (let from: string | undefined = ""; from !== undefined;) {
    const { json } = await api.get(`/keys?prefix=pasted~&limit=1${from}`);
    found.push(...(json["keys"] as string[]));
    from = json["cursor"] === undefined ? undefined : `&cursor=${json["cursor"] as string}`;
  }
  expect(found).toEqual(keys);
  const { json } = await api.get(`/keys?prefix=pasted~&cursor=${encodeURIComponent("17.up.pasted~+")}`);
  expect(json["keys"]).toEqual(keys.slice(4));
});
