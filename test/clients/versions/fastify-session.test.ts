// @fastify/session with our store. From 11.2 on it saves with `compareAndSet`, and before with `set`.
import { promisify } from "node:util";
import fastify, { type FastifyInstance, type FastifyPluginCallback, type FastifyRequest } from "fastify";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { TestCluster } from "../../../coordinator/testing/cluster.ts";
import { type SessionData, SessionStore } from "../../../shared/adapters/session.ts";
import { type KvClient, KvError } from "../../../shared/client/client.ts";
import { soon } from "../../support/polling.ts";
import { PATIENT } from "../../support/patient.ts";
import { HAS_PACKAGES, load } from "../packages.ts";
import { startSmallCluster } from "../small-cluster.ts";

const [OLDER, CURRENT] = ["fastify-session-11.1", "@fastify/session"];

interface Session {
  visits?: number;
  destroy(): Promise<void>;
  regenerate(): Promise<void>;
}
type Cookies = Record<string, string>;

let cluster: TestCluster;
let kv: KvClient;
/** Each function lets one request for /slow end. */
const slow: (() => void)[] = [];

beforeAll(async () => {
  cluster = await startSmallCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

const sessionOf = (request: FastifyRequest): Session => (request as unknown as { readonly session: Session }).session;

async function start(plugin: string): Promise<FastifyInstance> {
  const app = fastify();
  onTestFinished(() => app.close());
  await app.register(load<FastifyPluginCallback>("@fastify/cookie"));
  const options = { store: new SessionStore(kv), secret: "x".repeat(32), cookie: { secure: false } };
  await app.register(load<FastifyPluginCallback<typeof options>>(plugin), options);
  app.get("/", (request) => (sessionOf(request).visits = (sessionOf(request).visits ?? 0) + 1));
  app.get("/destroy", (request) => sessionOf(request).destroy());
  app.get("/regenerate", (request) => sessionOf(request).regenerate());
  app.get("/slow", (_request) => new Promise<void>((resolve) => slow.push(resolve)));
  return app;
}

/** Returns the page, and updates the cookies as a browser does. */
async function visit(app: FastifyInstance, cookies: Cookies, url = "/"): Promise<string> {
  const response = await app.inject({ url, cookies });
  expect(response.statusCode, response.body).toBe(200);
  for (const { name, value } of response.cookies) cookies[name] = value;
  return response.body;
}

describe.skipIf(!HAS_PACKAGES)("@fastify/session (test/clients/install brings it)", () => {
  test("a session lasts from request to request, and through an upgrade of the plugin", async () => {
    const [older, current, cookies] = [await start(OLDER), await start(CURRENT), {}];
    const pages: string[] = [];
    for (const app of [older, older, current, current]) pages.push(await visit(app, cookies));
    expect(pages).toEqual(["1", "2", "3", "4"]);
  });

  test.each(["/destroy", "/regenerate"])("a request that overlaps %s does not restore the session", async (url) => {
    const [app, cookies] = [await start(CURRENT), {}];
    await visit(app, cookies);
    const late = visit(app, { ...cookies }, "/slow");
    await soon(() => expect(slow).toHaveLength(1));
    await visit(app, { ...cookies }, url);
    slow.pop()?.();
    await late;
    expect(await visit(app, cookies)).toBe("1");
  });

  test("concurrent requests to several servers keep their session", async () => {
    const [apps, cookies] = [await Promise.all([1, 2, 3].map(() => start(CURRENT))), {}];
    await visit(apps[0]!, cookies);
    const browsers = Array.from({ length: 90 }, () => ({ ...cookies }));
    const pages = await Promise.all(browsers.map((browser, index) => visit(apps[index % 3]!, browser)));
    expect(pages).not.toContain("1");
    expect(browsers).toEqual(browsers.map(() => cookies));
  });
});

test("a regenerated session whose answer is lost counts as saved, and its old generation is refused", async () => {
  const failures = [new KvError("TIMEOUT", "the answer is lost")];
  const put: KvClient["put"] = async (...args) => {
    const result = await kv.put(...args);
    if (failures.length > 0) throw failures.pop();
    return result;
  };
  const store = new SessionStore({ put, get: kv.get.bind(kv), increment: kv.increment.bind(kv) } as KvClient);
  const save = promisify(store.compareAndSet.bind(store));
  const session = { cookie: {}, __fastifySessionMetadata: { generation: "second" } } as SessionData;
  await kv.putJson("session:first", { cookie: {} });
  await save("first", "first", session);
  expect((await kv.get("session:first"))?.json()).toEqual(session);
  await expect(save("first", "first", session)).rejects.toMatchObject({ code: "ENOENT" });
});
