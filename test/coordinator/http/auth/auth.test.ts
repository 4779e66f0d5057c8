// Who may use the HTTP API: tokens, and requests from pages of other sites.
import { afterEach, describe, expect, test } from "vitest";
import type { Security } from "../../../../shared/net/security.ts";
import { ADMIN, ask, bearer, closeServers, READER, serve, tokens } from "./served.ts";

const OLD = "admin-token-of-last-year";
const openToAll: Security = { credentials: {}, tokens: undefined, insecure: false };

afterEach(closeServers);
const basic = (text: string): { authorization: string } => {
  return { authorization: `Basic ${Buffer.from(text).toString("base64")}` };
};

describe("if a token is required", () => {
  test.each([
    ["no token", {}],
    ["a wrong one", bearer("admin-token-of-that-cluster")],
    ["an old one", bearer(OLD)],
    ["a part of the token", bearer(ADMIN.slice(0, -1))],
    ["an empty one", { authorization: "Bearer " }],
    ["the token without a scheme", { authorization: ADMIN }],
    ["another scheme", { authorization: `Digest ${ADMIN}` }],
    ["a wrong password", basic("admin:wrong-wrong-wrong-wrong")],
    ["a password that is not base64", { authorization: "Basic ****" }],
  ])("%s gets 401 on every path, and no operation is executed", async (_name, headers) => {
    const served = await serve(tokens);
    const paths = [
      "/",
      "/keys/apple",
      "/keys",
      "/admin/status",
      "/metrics",
      "/docs",
      "/openapi.json",
      "/console/events",
    ];
    for (const path of [...paths, "/nowhere"]) {
      const { status, headers: got, body } = await ask(served, { path, headers });
      expect([path, status, got["content-type"]]).toEqual([path, 401, "application/problem+json; charset=utf-8"]);
      expect(got["www-authenticate"]).toContain("Bearer");
      expect(JSON.parse(body)).toMatchObject({ code: "UNAUTHORIZED", outcome: "failed", retryable: false });
      expect(body).not.toContain(ADMIN);
    }
    const put = await ask(served, { method: "PUT", headers: { ...headers, "content-type": "text/plain" }, body: "v" });
    expect(put.status).toBe(401);
    expect(served.carriedOut).toEqual([]);
  });

  test("a client with a wrong token is logged, without the token and at most once a second", async () => {
    const served = await serve(tokens);
    for (let attempt = 0; attempt < 20; attempt++) await ask(served, { headers: bearer(OLD) });
    expect(served.log.length).toBeLessThan(10);
    expect(served.log[0]).toMatch(/^refused 127\.0\.0\.1:\d+: the token does not belong to this cluster$/);
  });

  test("it can be sent as Bearer, or as the password of Basic with any user name", async () => {
    const served = await serve(tokens);
    const ways = [bearer(ADMIN), { authorization: `bearer  ${ADMIN}` }, basic(`:${ADMIN}`), basic(`me:${ADMIN}`)];
    for (const headers of ways) expect((await ask(served, { headers })).status).toBe(200);
    expect(served.carriedOut).toHaveLength(ways.length);
  });

  test("a token in the query is ignored, because proxies would log it", async () => {
    const served = await serve(tokens);
    expect((await ask(served, { path: `/keys/apple?token=${ADMIN}` })).status).toBe(401);
  });

  test("a read token can only read", async () => {
    const served = await serve(tokens);
    const headers = { ...bearer(READER), "content-type": "application/json" };
    expect((await ask(served, { headers })).status).toBe(200);
    expect(served.carriedOut).toEqual(["get"]);
    const acts = [
      ["PUT", "/keys/apple"],
      ["DELETE", "/keys/apple"],
      ["POST", "/batch"],
      ["POST", "/atomic"],
      ["POST", "/admin/nodes"],
      ["DELETE", "/admin/nodes/A"],
      ["PUT", "/admin/replicas"],
    ] as const;
    for (const [method, path] of acts) {
      const sent = method === "DELETE" ? {} : { body: '{"value":"v"}' };
      const { status, body } = await ask(served, { method, path, headers: bearer(READER), ...sent });
      expect([method, path, status]).toEqual([method, path, 403]);
      expect(JSON.parse(body)).toMatchObject({ code: "FORBIDDEN" });
    }
    expect(served.carriedOut).toEqual(["get"]);
  });

  test("probes need no token, because the programs that restart processes have none", async () => {
    const served = await serve(tokens);
    expect((await ask(served, { path: "/livez" })).status).toBe(200);
    expect((await ask(served, { path: "/readyz" })).status).not.toBe(401);
    expect((await ask(served, { path: "/livez/", headers: {} })).status).toBe(401);
    expect((await ask(served, { path: "/livez", method: "POST" })).status).toBe(401);
  });
});

describe("pages of other sites", () => {
  const evil = { origin: "http://evil.example" };
  const form = { "content-type": "text/plain" };

  test.each([
    ["a form", { ...evil, ...form }],
    ["a sandboxed frame", { origin: "null", ...form }],
    ["the same machine at another port", { origin: "http://127.0.0.1:1", ...form }],
    ["a page whose origin was left out", { "sec-fetch-site": "cross-site", ...form }],
    ["a page of a site beside ours", { "sec-fetch-site": "same-site", ...form }],
  ])("may not write: %s", async (_name, headers) => {
    for (const security of [openToAll, tokens]) {
      const served = await serve(security);
      const all = { ...headers, ...(security === tokens && basic(`:${ADMIN}`)) };
      const { status, body } = await ask(served, { method: "PUT", headers: all, body: "v" });
      expect([status, JSON.parse(body).code]).toEqual([403, "FORBIDDEN"]);
      expect(served.carriedOut).toEqual([]);
    }
  });

  test("cannot embed a key to find out whether it exists", async () => {
    const served = await serve(openToAll);
    for (const embedded of ["object", "embed", "iframe", "image", "script", "style", "audio", "empty"]) {
      const headers = { "sec-fetch-site": "cross-site", "sec-fetch-dest": embedded };
      expect([embedded, (await ask(served, { headers })).status]).toEqual([embedded, 403]);
    }
    expect(served.carriedOut).toEqual([]);
    // Browsers that do not send these fields obey this one.
    for (const path of ["/keys/apple", "/nowhere"]) {
      const { headers } = await ask(served, { path });
      expect([path, headers["cross-origin-resource-policy"]]).toEqual([path, "same-site"]);
    }
  });

  test("can neither send requests nor read answers", async () => {
    const served = await serve(openToAll);
    const preflight = { ...evil, "access-control-request-method": "PUT" };
    const asked = await ask(served, { method: "OPTIONS", headers: preflight });
    const read = await ask(served, { headers: evil });
    expect([asked.status, read.status]).toEqual([403, 403]);
    for (const { headers } of [asked, read]) expect(Object.keys(headers).join()).not.toMatch(/access-control/);
  });

  test("do not affect our own page under any of our names, nor links that lead here", async () => {
    const served = await serve(openToAll, { host: "db1.example", port: 7_401 });
    for (const name of ["127.0.0.1", "localhost", "[::1]", "db1.example", "DB1.example"]) {
      const host = `${name}:${served.port}`;
      const headers = { host, origin: `http://${host}`, ...form };
      expect([name, (await ask(served, { method: "PUT", headers, body: "v" })).status]).toEqual([name, 200]);
    }
    const link = { "sec-fetch-site": "cross-site", "sec-fetch-dest": "document" };
    const beside = { "sec-fetch-site": "same-site", "sec-fetch-dest": "image" };
    for (const headers of [link, beside]) expect((await ask(served, { headers })).status).toBe(200);
  });

  test("cannot point their own host name to our address (DNS rebinding)", async () => {
    const served = await serve(openToAll);
    for (const host of [
      "evil.example",
      `evil.example:${served.port}`,
      "localhost.evil.example",
      "127.0.0.1.evil.example",
      "x",
    ]) {
      const { status, body } = await ask(served, { headers: { host } });
      expect([host, status, JSON.parse(body).code]).toEqual([host, 403, "FORBIDDEN"]);
    }
    expect(served.carriedOut).toEqual([]);
  });
});
