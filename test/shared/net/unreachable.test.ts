// The reasons that a dialer and a call between nodes give for real connections that fail.
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import dns from "node:dns";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { type Unreachable, unreachableBy, unreachedText } from "../../../shared/model/unreachable.ts";
import { type Credentials, TokenSet } from "../../../shared/net/auth.ts";
import { Dialer } from "../../../shared/net/dialer.ts";
import { listen } from "../../../shared/net/listener.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import type { TlsMaterial } from "../../../shared/net/sockets.ts";
import { callNode } from "../../../storage-node/call-node.ts";
import { DAY_MS, sign, type Signed } from "../../support/dated-certificates.ts";
import { until } from "../../support/polling.ts";
import { OPTIONS } from "./loopback.ts";

const TOKEN = "token-of-this-cluster";
const WRONG = "token-of-another-cluster";
const [ours, theirs] = [sign("authority"), sign("authority")];
const tlsOf = ({ cert, key }: Signed): TlsMaterial => ({ ca: ours.cert, cert, key });
const VALID = tlsOf(sign("leaf", { issuer: ours }));
const FOREIGN = tlsOf(sign("leaf", { issuer: theirs }));
const EXPIRED = tlsOf(sign("leaf", { issuer: ours, expiresInMs: -DAY_MS }));
const ELSEWHERE = tlsOf(sign("leaf", { issuer: ours, host: "other.test" }));

afterEach(() => vi.restoreAllMocks());

async function serve(tls: TlsMaterial): Promise<string> {
  const security = { ...NO_SECURITY, tokens: new TokenSet({ admin: [TOKEN], read: [] }), credentials: { tls } };
  const options = { host: "127.0.0.1", port: 0, connectionsMax: 100, log: () => {}, connection: OPTIONS };
  const listener = await listen({ ...options, security, kind: "node" }, (connection) => ({
    lines: (lines) => lines.forEach(({ id }) => connection.send({ id, status: "ok" })),
    badLine: () => {},
    closed: () => {},
  }));
  onTestFinished(() => listener.close());
  return `127.0.0.1:${listener.port}`;
}

/** Waits until both ways to connect give this text. On a busy machine, an attempt may time out. */
async function expectFailure(address: string, credentials: Credentials, text: string): Promise<void> {
  const failures: Unreachable[] = [];
  const dialer: Dialer = new Dialer(
    address,
    { connection: OPTIONS, credentials },
    {
      connected: () => dialer.connection?.send({ id: 1, op: "stats" }),
      lines: () => {},
      disconnected: () => {},
      failed: (why) => void failures.push(why),
    },
  );
  onTestFinished(() => dialer.stop());
  const isExpected = (message: string): boolean => message.includes(text) && !message.includes("token-of");
  await until(text, () => failures.some((why) => isExpected(unreachedText([{ address, ...why }]))));
  const call = { timeoutMs: 60_000, connection: OPTIONS, credentials };
  await until(text, async () => isExpected(String((await callNode(address, { op: "stats" }, call))["message"])));
}

test.each<[string, TlsMaterial, Credentials, string]>([
  ["its CA is another", FOREIGN, { tls: VALID, token: TOKEN }, "(certificate): its certificate is not signed"],
  ["it has expired", EXPIRED, { tls: VALID, token: TOKEN }, "(certificate): its certificate or CA has expired"],
  ["it is another host's", ELSEWHERE, { tls: VALID, token: TOKEN }, "(certificate): the certificate there is for"],
  ["our CA is another", VALID, { tls: FOREIGN, token: TOKEN }, "(certificate): it rejects our certificate"],
  ["ours has expired", VALID, { tls: EXPIRED }, "(certificate): it rejects our certificate"],
  ["our token is wrong", VALID, { tls: VALID, token: WRONG }, "(token): it refuses our token"],
  ["we have no token", VALID, { tls: VALID }, "(token): it refuses our token"],
])("a connection says why it has failed: %s", async (_cause, server, credentials, text) => {
  await expectFailure(await serve(server), credentials, text);
});

test("a machine that is off has one reason, whichever timeout ends an attempt", () => {
  for (const code of [undefined, "EHOSTUNREACH", "EHOSTDOWN", "ETIMEDOUT"])
    expect(unreachableBy(code)).toStrictEqual({ reason: "no answer" });
  expect(unreachableBy("ENETUNREACH")).toEqual({ reason: "no answer", code: "ENETUNREACH" });
});

test("a closed port is refused", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  await expectFailure(`127.0.0.1:${port}`, { tls: VALID }, "(refused): nothing listens there");
});

test("a name that the resolver does not know is no such name", async () => {
  vi.spyOn(dns.promises, "lookup").mockRejectedValue(Object.assign(new Error("unknown"), { code: "ENOTFOUND" }));
  await expectFailure("nowhere.test:5001", { tls: VALID }, "(no such name): the name is unknown");
});
