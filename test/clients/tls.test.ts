// A third-party Redis client over TLS.
import { expect, test } from "vitest";
import { TokenSet } from "../../shared/net/auth.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { Authority } from "../support/certificates.ts";
import { HAS_PACKAGES, load } from "./packages.ts";
import { startPort } from "./port.ts";

interface Client {
  readonly isOpen: boolean;
  on(event: "error", listener: (error: Error) => void): Client;
  connect(): Promise<Client>;
  set(key: string, value: string): Promise<unknown>;
  destroy(): void;
}
interface ClientOptions {
  readonly url: string;
  readonly password?: string;
  readonly socket: { readonly ca: string; readonly cert?: string; readonly key?: string };
}

const TOKEN = "token-0123456789abcdef";

/** The reply to a SET, or the first error. */
async function trySet({ socket, ...options }: ClientOptions): Promise<unknown> {
  const { createClient } = load<{ readonly createClient: (options: object) => Client }>("redis");
  const client = createClient({ ...options, socket: { ...socket, reconnectStrategy: false } });
  const result = await new Promise((resolve) => {
    client.on("error", (error) => resolve(String(error)));
    client
      .connect()
      .then(() => client.set("a", "1"))
      .then(resolve, () => {}); // there was an "error"
  });
  if (client.isOpen) client.destroy();
  return result;
}

test.skipIf(!HAS_PACKAGES)(
  "TLS: client and server authenticate each other (test/clients/install brings clients)",
  async () => {
    using authority = new Authority();
    using stranger = new Authority();
    const tls = authority.material();
    const { ca } = tls;
    {
      await using port = await startPort({ security: { ...NO_SECURITY, credentials: { tls } } });
      const { url } = port;
      expect(await trySet({ url, socket: tls })).toBe("OK");
      expect(await trySet({ url, socket: { ...tls, ca: stranger.material().ca } })).toMatch(/self-signed certificate/);
      expect(await trySet({ url, socket: { ca } })).toMatch(/certificate required/);
    }
    const tokens = new TokenSet({ admin: [TOKEN], read: [] });
    await using port = await startPort({ security: { ...NO_SECURITY, tokens, credentials: { tls } } });
    expect(await trySet({ url: port.url, password: TOKEN, socket: { ca } })).toBe("OK");
  },
);
