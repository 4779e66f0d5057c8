// A separate plain-HTTP port with only /livez and /readyz. Kubernetes and load balancers have no
// client certificate, so they cannot use an HTTP port that requires mutual TLS.

import { createServer, type RequestListener } from "node:http";
import { isProbe } from "./http-auth.ts";
import { opened } from "./listener.ts";
import type { Address } from "../model/address.ts";

const CONNECTIONS_MAX = 64;
const HEADERS_MS_MAX = 5_000;

/**
 * @param answer The HTTP server of this process. It answers the checks.
 * @returns a function that closes the port
 * @throws an error of the system if the port is not available
 */
export async function openHealthPort(address: Address, answer: RequestListener): Promise<() => void> {
  const server = createServer({ headersTimeout: HEADERS_MS_MAX }, (request, response) => {
    if (isProbe(request)) return answer(request, response);
    response.writeHead(404, { connection: "close" }).end("This port only has /livez and /readyz.\n");
  });
  server.maxConnections = CONNECTIONS_MAX;
  await opened(server, address);
  server.unref();
  return () => {
    server.close();
    server.closeAllConnections();
  };
}
