// Metrics and health checks of the Redis port over HTTP. Enabled with `--http`.
import { createServer } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { hostname } from "node:os";
import { ownExpiryFamily } from "../../shared/model/certificates.ts";
import { secretsFamily } from "../../shared/model/secret-problems.ts";
import { secretProblemOf } from "../../shared/net/security.ts";
import { ERRORS } from "../../shared/errors.ts";
import { CHALLENGE, HttpAuthenticator } from "../../shared/net/http-auth.ts";
import { opened } from "../../shared/net/listener.ts";
import { tlsServerOptions, withCurrentTls } from "../../shared/net/sockets.ts";
import { PROMETHEUS_CONTENT_TYPE, prometheusText } from "../../shared/process/metrics.ts";
import type { RedisServerOptions } from "./server.ts";

const CONNECTIONS_MAX = 64;
const HEADERS_MS = 10_000;

export interface MetricsHttpOptions extends Pick<RedisServerOptions, "host" | "port" | "security" | "log"> {
  readonly metrics: () => Promise<string>;
}

/** @throws Error with advice if the port is not available */
export async function serveMetrics({ host, port, security, metrics, log }: MetricsHttpOptions): Promise<void> {
  const { tokens, credentials, tlsFiles } = security;
  const { tls } = credentials;
  const holder = `redis ${hostname()}`;
  const secrets = (): Promise<string> =>
    prometheusText([ownExpiryFamily(holder, tlsFiles?.report), secretsFamily([[holder, !secretProblemOf(security)]])]);
  const authenticator = new HttpAuthenticator({ tokens, names: [host], log });
  const server = tls ? withCurrentTls(createTlsServer(tlsServerOptions(tls)), tls) : createServer();
  server.maxConnections = CONNECTIONS_MAX;
  server.headersTimeout = HEADERS_MS;
  server.on("request", ({ method = "GET", url = "/", headers, socket }, response) => {
    const refusal = authenticator.refusal({ method, url, headers, socket });
    const certificate = tlsFiles?.check(Date.now());
    if (refusal) {
      const { http } = ERRORS[refusal.code];
      response.writeHead(http, http === 401 ? { "www-authenticate": CHALLENGE } : {}).end(`${refusal.message}\n`);
    } else if (url === "/readyz" && certificate?.ok === false) response.writeHead(503).end(`${certificate.detail}\n`);
    else if (url === "/livez" || url === "/readyz") response.end("ok\n");
    else if (url === "/metrics")
      Promise.all([secrets(), metrics()]).then(
        (texts) => response.writeHead(200, { "content-type": PROMETHEUS_CONTENT_TYPE }).end(texts.join("")),
        (error: unknown) => response.writeHead(500).end(`${String(error)}\n`),
      );
    else response.writeHead(404).end("there are /metrics, /livez and /readyz\n");
  });
  await opened(server, { host, port });
}
