// The HTTP API with certificates. They come from openssl, so this file is not in `npm test`.
import { connect } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import type { TlsMaterial } from "../../../../shared/net/sockets.ts";
import { Authority } from "../../../support/certificates.ts";
import { ADMIN, ask, bearer, closeServers, serve, tokens } from "./served.ts";

afterEach(closeServers);

describe("with TLS", () => {
  test("only clients with a certificate of the cluster are served, and plain HTTP is not", async () => {
    using ours = new Authority();
    using theirs = new Authority();
    const material: TlsMaterial = ours.material();
    const served = await serve({ ...tokens, credentials: { token: ADMIN, tls: material } });
    const client = ours.material();
    const good = await ask(served, { ...client, headers: bearer(ADMIN) });
    expect(good.status).toBe(200);
    expect((await ask(served, { ...client })).status).toBe(401);
    const foreign = theirs.material();
    await expect(ask(served, { ca: material.ca, headers: bearer(ADMIN) })).rejects.toThrow();
    await expect(ask(served, { ...foreign, ca: material.ca, headers: bearer(ADMIN) })).rejects.toThrow();
    await expect(ask(served, { ...client, ca: foreign.ca, headers: bearer(ADMIN) })).rejects.toThrow();
    expect(
      await plain(served.port, `GET /keys/apple HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${ADMIN}\r\n\r\n`),
    ).not.toMatch(/200/);
    expect(served.carriedOut).toEqual(["get"]);
  });
});

/** Sends plain text, and returns everything that comes back until the connection closes. */
async function plain(port: number, request: string): Promise<string> {
  const socket = connect(port, "127.0.0.1");
  let got = "";
  socket.on("data", (chunk) => (got += chunk.toString("latin1"))).on("error", () => {});
  socket.write(request);
  await new Promise((resolve) => socket.once("close", resolve));
  return got;
}
