// The ports through which tools reach an embedded store, if the application asks for them. They are
// those of a coordinator, with the same rules for tokens and TLS. The REST API is only loaded here.

import type { PortOptions } from "../../shared/client/embedded/options.ts";
import { KvError } from "../../shared/errors.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../shared/limits.ts";
import { isAppToken } from "../../shared/model/applications.ts";
import { parseTokens, TokenSet } from "../../shared/net/auth.ts";
import type { Listener } from "../../shared/net/listener.ts";
import { isLoopback, type Security } from "../../shared/net/security.ts";
import { advertisedAddress } from "../../shared/net/sockets.ts";
import { UNKNOWN_SETUP } from "../diagnosis/commands.ts";
import type { EventLog } from "../http/events.ts";
import type { HttpServer } from "../http/http-server.ts";
import type { CoordinatorServer } from "../server/server.ts";

export interface PortSettings extends PortOptions {
  readonly host: string;
}

/** Undefined if no port is wanted. @throws KvError BAD_REQUEST */
export function portSettings({ port, http, host = "127.0.0.1", token, tls }: PortOptions): PortSettings | undefined {
  if (token !== undefined && parseTokens(token, "the option token").some(isAppToken))
    throw new KvError("BAD_REQUEST", "the token of open is the admin token of its ports, not that of an application");
  if (port === undefined && http === undefined) return undefined;
  if (!isLoopback(host) && (token === undefined || tls === undefined))
    throw new KvError("BAD_REQUEST", `with host ${host}, other machines can connect. This needs token and tls`);
  return { port, http, host, token, tls: tls && { ca: tls.ca, cert: tls.cert, key: tls.key } };
}

export interface OpenPorts {
  readonly settings: PortSettings;
  /** Where clients on this machine reach `port`. */
  readonly address: string | undefined;
  close(): Promise<void>;
}

/** @throws KvError BAD_REQUEST if a port is not available */
export async function openPorts(
  server: CoordinatorServer,
  events: EventLog,
  settings: PortSettings,
): Promise<OpenPorts> {
  const { host, port, http, token, tls } = settings;
  const admin = token === undefined ? undefined : parseTokens(token, "the option token");
  const tokens = admin && new TokenSet({ admin, read: [] });
  const security = { credentials: { token: admin?.[0], tls }, tokens, insecure: false };
  let listener: Listener | undefined;
  let rest: HttpServer | undefined;
  const close = async (): Promise<void> => {
    server.httpAddress = undefined;
    await Promise.all([listener?.close(), rest?.close()]);
  };
  try {
    if (port !== undefined) listener = await server.listenAlso({ host, port }, security);
    if (http !== undefined) rest = await serveRest(server, events, { host, port: http, security });
  } catch (error) {
    await close();
    throw new KvError("BAD_REQUEST", whyNotOpen(error as NodeJS.ErrnoException));
  }
  server.httpAddress = rest?.address;
  return { settings, address: listener && advertisedAddress(listener, undefined), close };
}

/** With webpack, Next.js traces neither the console's pages nor its chart library. */
function whyNotOpen({ code, message }: NodeJS.ErrnoException): string {
  if (code !== "MODULE_NOT_FOUND" && code !== "ENOENT") return message;
  const advice = 'In Next.js, add "node_modules/holdfast/**", "node_modules/uplot/**" to outputFileTracingIncludes';
  return `the files of the console are missing: ${message.split("\n")[0]}. ${advice}`;
}

async function serveRest(
  server: CoordinatorServer,
  events: EventLog,
  where: { readonly host: string; readonly port: number; readonly security: Security },
): Promise<HttpServer> {
  const { startRest } = await import("../http/start-rest.ts");
  return await startRest(server, {
    ...where,
    valueBytesMax: VALUE_BYTES_MAX_DEFAULT,
    aboutProcess: { events, findSetup: () => Promise.resolve(UNKNOWN_SETUP) },
    report: (text, error) => events.notice("coordinator", `${text}: ${String(error)}`, "bad"),
  });
}
