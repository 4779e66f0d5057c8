// Requests with an application's token at a coordinator that does not know the applications yet.
import { once } from "node:events";
import { connect } from "node:net";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { OpenLocal } from "../../../../coordinator/http/backend.ts";
import { KvError } from "../../../../shared/errors.ts";
import { DEADLINE_MS_MAX, EARLY_REQUESTS_MAX } from "../../../../shared/limits.ts";
import { newAppToken } from "../../../../shared/net/auth.ts";
import { until } from "../../../support/polling.ts";
import { type Api, closeAll, type HttpAnswer, serveFake } from "../rest.ts";

const SHOP = newAppToken();
const GRANT = { app: "shop", prefix: "shop/", hidden: true, token: "1", readOnly: false };
const LONGEST = `?timeoutMs=${DEADLINE_MS_MAX}`;

let api: Api;
let isEarly = true;
/** Requests that have arrived, and checks of those that are held. */
let asked = 0;
let lookups = 0;
let sent: Record<string, unknown>[] = [];

const open: OpenLocal = (answered) => ({
  send: (message) => {
    sent.push(message);
    setImmediate(() => answered({ id: message.id, status: "ok", version: "1.1" }));
    return true;
  },
  close: () => {},
});

beforeEach(async () => {
  [isEarly, lookups, sent] = [true, 0, []];
  api = await serveFake(open, {
    awaitsApplications: () => (asked++, isEarly),
    grantOf: ({ hash }) => {
      lookups++;
      if (isEarly) return new KvError("NO_LEADER", "the token cannot be checked");
      return hash === SHOP.hash ? GRANT : new KvError("UNAUTHORIZED", "revoked");
    },
  });
  asked = 0;
});
afterEach(closeAll);

function put(target: string, token = SHOP.token, body = "1"): Promise<HttpAnswer> {
  return api.put(target, body, { authorization: `Bearer ${token}` });
}

/** Resolves when the server has checked the first request a few times. */
async function held(target: string, token?: string, body?: string): Promise<{ answer: Promise<HttpAnswer> }> {
  const answer = put(target, token, body);
  await until("the request", () => asked > 3 || lookups > 0);
  expect(lookups).toBe(0);
  return { answer };
}

test.each([
  ["a small body", "1"],
  ["a body that arrives in parts", "x".repeat(500_000)],
])("a write with %s waits, and then has the rest of its deadline", async (_what, body) => {
  const { answer } = await held(`/keys/apple${LONGEST}`, SHOP.token, body);
  isEarly = false;
  expect((await answer).status).toBe(200);
  expect(sent).toMatchObject([{ key: "shop/apple", value: body }]);
  expect(sent[0]?.["timeoutMs"]).toBeLessThan(DEADLINE_MS_MAX - 20);
});

test("a wrong token is refused as soon as that is known", async () => {
  const { answer } = await held(`/keys/apple${LONGEST}`, newAppToken().token);
  isEarly = false;
  expect((await answer).status).toBe(401);
});

test.each(["?timeoutMs=50", ""])("at its deadline, a request with the query '%s' gets 503", async (query) => {
  expect((await put(`/keys/apple${query}`)).json).toMatchObject({ status: 503, code: "NO_LEADER", outcome: "failed" });
});

test("a token of the wrong length, an operator and a health check do not wait", async () => {
  await put(`/keys/apple${LONGEST}`, `${SHOP.token}0`);
  await api.put(`/keys/apple${LONGEST}`, "1");
  await api.get(`/livez${LONGEST}`, { authorization: `Bearer ${SHOP.token}` });
  expect(asked).toBe(3);
});

test("a coordinator that stops refuses the requests that wait", async () => {
  const { answer } = await held(`/keys/apple${LONGEST}`);
  await closeAll();
  expect((await answer).json).toMatchObject({ status: 503, outcome: "failed" });
});

const rawPut = (key: string, query = LONGEST): string =>
  `PUT /keys/${key}${query} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${SHOP.token}\r\nContent-Length: 1\r\n\r\n1`;

test("the write of a client that has given up is dropped", async () => {
  const socket = connect(api.server.port, "127.0.0.1").resume();
  await once(socket.end(rawPut("old")), "close");
  isEarly = false;
  await put("/keys/new");
  expect(sent).toMatchObject([{ key: "shop/new" }]);
});

test("a write without a `timeoutMs` has less than the 5 s of a forwarded one left", async () => {
  const socket = connect(api.server.port, "127.0.0.1");
  socket.write(rawPut("apple", ""));
  await until("the request", () => asked > 0);
  isEarly = false;
  await once(socket, "data").finally(() => socket.destroy());
  // After a long stall of this process, it has expired instead.
  for (const { timeoutMs } of sent) expect(timeoutMs).toBeLessThan(5_000);
  expect(lookups).toBeGreaterThan(0);
});

test("requests beyond the limit are refused at once", async () => {
  const crowd = connect(api.server.port, "127.0.0.1");
  crowd.write(rawPut("apple").repeat(EARLY_REQUESTS_MAX + 1));
  await until("a refusal", () => lookups > 0);
  expect(lookups).toBe(1);
  crowd.destroy();
});
