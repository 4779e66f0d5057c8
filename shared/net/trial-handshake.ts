// Finds out whether peers would accept a certificate, with a TLS handshake in memory that has the
// same files on both sides. OpenSSL checks more than signatures and dates: key usages, constraints,
// and that the path ends at a root.

import { once } from "node:events";
import stream from "node:stream";
import { checkServerIdentity, connect, createServer, type TLSSocket } from "node:tls";
import { type TlsMaterial, tlsServerOptions } from "./sockets.ts";

/** The caller checks the dates, and tries again when a certificate has become valid. */
const DATE_ERRORS: ReadonlySet<string> = new Set(["CERT_HAS_EXPIRED", "CERT_NOT_YET_VALID"]);

const HINTS: Readonly<Record<string, string>> = {
  INVALID_PURPOSE: ": check its extended key usage, and that its issuer is a CA",
  UNABLE_TO_GET_ISSUER_CERT: ": the CA file needs the root, not only an intermediate CA",
};

/** The code of the error for each use of a certificate. Undefined if it is accepted. */
interface Verdict {
  readonly asClient: string | undefined;
  readonly asServer: string | undefined;
  readonly forHost: string | undefined;
}

/**
 * Why peers would reject the next files for a use in which they accept the current ones. So nothing
 * is required of a process whose peers have another CA.
 * @param host At which they reach this process. Undefined if it has no port.
 * @throws Error if no handshake is possible with the next files
 */
export async function newRejection(
  current: TlsMaterial,
  next: TlsMaterial,
  host: string | undefined,
): Promise<string | undefined> {
  const before = await tryHandshake(current, host).catch(() => undefined);
  if (before === undefined) return undefined;
  const after = await tryHandshake(next, host);
  const uses: [keyof Verdict, string][] = [["asClient", "as a client"]];
  if (host !== undefined) uses.push(["asServer", "as a server"], ["forHost", `for ${host}`]);
  for (const [use, text] of uses) {
    const code = after[use];
    if (before[use] === undefined && code !== undefined && !DATE_ERRORS.has(code))
      return `peers would reject the certificate ${text} (${code}${HINTS[code] ?? ""})`;
  }
  return undefined;
}

async function tryHandshake(material: TlsMaterial, host: string | undefined): Promise<Verdict> {
  // Both sides finish the handshake despite an error, so that each reports its own.
  const options = { ...tlsServerOptions(material), rejectUnauthorized: false };
  const { ca, cert, key } = material;
  const [near, far] = stream.duplexPair();
  const server = createServer(options);
  const client = connect({
    ca,
    cert,
    key,
    rejectUnauthorized: false,
    socket: near,
    checkServerIdentity: () => undefined,
  });
  server.on("tlsClientError", (error) => server.emit("error", error)).on("error", () => {});
  client.on("error", () => {});
  const ends = Promise.all([once(server, "secureConnection"), once(client, "secureConnect")]);
  server.emit("connection", far);
  try {
    const [[accepted]] = (await ends) as [[TLSSocket], unknown];
    const mismatch = host === undefined ? undefined : checkServerIdentity(host, client.getPeerCertificate());
    const forHost = mismatch && "ERR_TLS_CERT_ALTNAME_INVALID";
    return { asClient: errorOf(accepted), asServer: errorOf(client), forHost };
  } finally {
    for (const end of [client, near, far]) end.destroy();
  }
}

/** Node has the code there, although its types say that it is an Error. */
function errorOf({ authorized, authorizationError }: TLSSocket): string | undefined {
  return authorized ? undefined : String(authorizationError);
}
