// Connections with TLS, where both sides need a certificate, and connections that send a token.
import { once } from "node:events";
import { connect as connectPlain } from "node:net";
import { connect as connectTls, type ConnectionOptions } from "node:tls";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { openSession } from "../../../shared/client/connection/session.ts";
import { credentialsOf } from "../../../shared/client/values/options.ts";
import { type Credentials, TokenSet } from "../../../shared/net/auth.ts";
import { Dialer } from "../../../shared/net/dialer.ts";
import { listen, type Listener } from "../../../shared/net/listener.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import type { TlsMaterial } from "../../../shared/net/sockets.ts";
import { REVISION } from "../../../shared/protocol/version.ts";
import { callNode } from "../../../storage-node/call-node.ts";
import { Authority } from "../../support/certificates.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { OPTIONS } from "./loopback.ts";

const TOKEN = "token-of-this-cluster";
const WRONG = "token-of-another-cluster";

let ours: Authority;
let theirs: Authority;
let material: TlsMaterial;
beforeAll(() => {
  ours = new Authority();
  theirs = new Authority();
  material = ours.material();
});
afterAll(() => {
  ours[Symbol.dispose]();
  theirs[Symbol.dispose]();
});

interface Port {
  readonly address: string;
  readonly port: number;
  readonly listener: Listener;
  /** Requests that were executed. */
  readonly passed: unknown[];
}

const open: Listener[] = [];
afterEach(async () => {
  for (const listener of open.splice(0)) await listener.close();
});

async function portWith({ tls, token }: Credentials): Promise<Port> {
  const passed: unknown[] = [];
  const tokens = token === undefined ? undefined : new TokenSet({ admin: [token], read: [] });
  const security = { ...NO_SECURITY, credentials: { tls }, tokens };
  const connection = { ...OPTIONS, requireObjectFirst: true };
  const listener = await listen(
    { host: "127.0.0.1", port: 0, connectionsMax: 10, connection, security, kind: "coordinator" },
    (peer) => ({
      lines: (messages) => {
        passed.push(...messages.map(({ op }) => op));
        for (const { id } of messages) peer.send({ id, status: "ok", role: "leader", epoch: 1, revision: REVISION });
      },
      badLine: ({ code }) => peer.send({ id: null, status: "error", code }),
      closed: () => {},
    }),
  );
  open.push(listener);
  return { address: `127.0.0.1:${listener.port}`, port: listener.port, listener, passed };
}

/**
 * Sends a request with a plain TLS client, and returns everything that it reads until the
 * connection closes.
 */
async function rawTls(port: number, options: ConnectionOptions): Promise<string> {
  const socket = connectTls({ host: "127.0.0.1", port, ...options });
  let text = "";
  socket.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
  socket.on("error", () => {}); // a TLS alert or a reset, which makes no difference here
  socket.write('{"id":1,"op":"status"}\n');
  await new Promise((resolve) => socket.once("close", resolve));
  return text;
}

async function refusal(address: string, credentials: Credentials): Promise<{ code: string; message: string }> {
  const error: unknown = await openSession(address, { timeoutMs: 5_000, credentials }).then(
    async (session) => {
      await session.close();
      throw new Error("it was let in");
    },
    (reason: unknown) => reason,
  );
  const { code, message } = error as { code: string; message: string };
  return { code, message };
}

describe("a port with TLS", () => {
  test("accepts clients and other nodes with a certificate of its authority", async () => {
    const { address, passed } = await portWith({ tls: material, token: TOKEN });
    const credentials = { tls: ours.material(), token: TOKEN };
    const session = await openSession(address, { credentials });
    await session.call({ op: "status" });
    await session.close();
    const answer = await callNode(address, { op: "probe" }, { timeoutMs: 5_000, connection: OPTIONS, credentials });
    expect(answer).toMatchObject({ id: 1, status: "ok" });
    expect(passed).toEqual(["hello", "status", "hello", "probe"]);
  });

  test("accepts a client whose certificates are bytes, which it reads again for each connection", async () => {
    const { address, passed } = await portWith({ tls: material });
    const bytesOf = ({ ca, cert, key }: TlsMaterial): Record<keyof TlsMaterial, Uint8Array> => ({
      ca: Buffer.from(ca),
      cert: Buffer.from(cert),
      key: new TextEncoder().encode(key),
    });
    const tls = bytesOf(theirs.material());
    const credentials = credentialsOf({ tls });
    expect((await refusal(address, credentials)).message).toContain("not signed by a CA that this client trusts");
    Object.assign(tls, bytesOf(material));
    await (await openSession(address, { ...PATIENT, credentials })).close();
    expect(passed).toEqual(["hello"]);
    for (const wrong of [{ ...tls, key: Buffer.alloc(0) }, { ...tls, ca: [tls.ca] }, { ca: tls.ca }, null])
      expect(() => credentialsOf({ tls: wrong as never })).toThrow("tls needs ca, cert and key");
  });

  test("closes a connection without TLS, executes nothing, and serves the next client", async () => {
    const { address, port, passed } = await portWith({ tls: material });
    const socket = connectPlain(port, "127.0.0.1");
    let text = "";
    socket.on("data", (chunk) => (text += chunk.toString("latin1"))).on("error", () => {});
    socket.write('{"id":1,"op":"hello","versions":[1,1]}\n{"id":2,"op":"put"}\n');
    await once(socket, "close");
    expect(text).not.toContain("status");
    expect(await refusal(address, {})).toMatchObject({ code: "NODE_UNREACHABLE", message: /without TLS/ });
    expect(passed).toEqual([]);
    await (await openSession(address, { credentials: { tls: ours.material() } })).close();
  });

  test("refuses a client without a certificate, or with one of another authority", async () => {
    const { address, port, passed } = await portWith({ tls: material });
    const foreign = theirs.material();
    const without = await rawTls(port, { ca: material.ca });
    const other = await rawTls(port, { ca: material.ca, cert: foreign.cert, key: foreign.key });
    expect([without, other]).toEqual(["", ""]);
    expect(await refusal(address, { tls: { ...foreign, ca: material.ca } })).toMatchObject({
      code: "NODE_UNREACHABLE",
    });
    expect(passed).toEqual([]);
  });

  test("is refused by a client that trusts another authority, or that expects another name", async () => {
    const { address, passed } = await portWith({ tls: material, token: TOKEN });
    const credentials = { tls: { ...ours.material(), ca: theirs.material().ca }, token: TOKEN };
    expect((await refusal(address, credentials)).message).toMatch(/CERT|SIGNATURE|certificate/i);
    const named = await portWith({ tls: ours.material("subjectAltName=DNS:db1.example"), token: TOKEN });
    const honest = { tls: ours.material(), token: TOKEN };
    expect((await refusal(named.address, honest)).message).toMatch(/ERR_TLS_CERT_ALTNAME_INVALID/);
    expect([...passed, ...named.passed]).toEqual([]);
  });

  test("closes without waiting for handshakes that never end", async () => {
    const { port, listener } = await portWith({ tls: material });
    const socket = connectPlain(port, "127.0.0.1");
    socket.on("error", () => {});
    await once(socket, "connect");
    const closed = once(socket, "close");
    // When a later connection succeeds, the silent one has been accepted, too.
    await (await openSession(`127.0.0.1:${port}`, { credentials: { tls: ours.material() } })).close();
    await listener.close();
    await closed;
  });
});

describe("a port without TLS", () => {
  test("does not get the token of a client that uses TLS", async () => {
    const { address, passed } = await portWith({ token: TOKEN });
    expect(await refusal(address, { tls: material, token: TOKEN })).toMatchObject({ code: "NODE_UNREACHABLE" });
    expect(passed).toEqual([]);
  });

  test.each([undefined, WRONG])("refuses the token %s, and the error says where tokens come from", async (token) => {
    const { address } = await portWith({ token: TOKEN });
    const { code, message } = await refusal(address, { token });
    expect(code).toBe("UNAUTHORIZED");
    expect(message).toMatch(/--token-file or HOLDFAST_TOKEN/);
    expect(message).toContain(token ? "; compare it with this server's" : "; use --token-file");
    expect(message).not.toContain(WRONG);
  });

  test("accepts a client with a token even if it requires none", async () => {
    const { address } = await portWith({});
    await (await openSession(address, { credentials: { token: TOKEN } })).close();
  });
});

describe("a dialer with a token", () => {
  const dialled = (address: string, credentials: Credentials) => {
    const log: unknown[] = [];
    const dialer = new Dialer(
      address,
      { connection: OPTIONS, credentials },
      {
        connected: () => {
          log.push("connected");
          dialer.connection?.send({ id: 9, op: "ping" });
        },
        lines: (messages) => log.push(...messages.map(({ id }) => id)),
        disconnected: () => log.push("disconnected"),
      },
    );
    return { dialer, log };
  };

  test("reports a connection when its token is accepted, and does not pass on the answer to hello", async () => {
    const { address } = await portWith({ token: TOKEN, tls: material });
    const { dialer, log } = dialled(address, { token: TOKEN, tls: material });
    await until("an answer", () => log.length === 2);
    dialer.stop();
    expect(log).toEqual(["connected", 9]);
  });

  test("reports no connection if its token is refused, and tries again", async () => {
    const { address, passed } = await portWith({ token: TOKEN });
    using checked = vi.spyOn(TokenSet.prototype, "identify");
    const { dialer, log } = dialled(address, { token: WRONG });
    await until("three attempts", () => checked.mock.calls.length >= 3);
    dialer.stop();
    expect([log, passed]).toEqual([[], []]);
  });

  test("reports nothing more if it is stopped while its token is being checked", async () => {
    const { address, passed } = await portWith({ token: TOKEN });
    const { dialer, log } = dialled(address, { token: TOKEN });
    await until("hello to arrive", () => passed.length > 0);
    dialer.stop();
    const said = [...log];
    await until("the link to be gone", () => open[0]?.connections.size === 0);
    expect(log).toEqual(said);
  });
});
