// One request to another node, over a new connection: to copy a slot (M1) or to check whether the
// node can be reached. These calls are rare, so keeping connections open would not pay.

import { parseAddress } from "../shared/model/address.ts";
import { type Credentials, TOKEN_HELLO_ID, tokenHello } from "../shared/net/auth.ts";
import { type ConnectionOptions, NdjsonConnection } from "../shared/net/connection.ts";
import { ndjsonParser } from "../shared/net/ndjson-parser.ts";
import { dial } from "../shared/net/sockets.ts";
import { clearTimeout, setTimeout } from "../shared/process/timers.ts";

export interface CallOptions {
  /** For connecting and answering together. */
  readonly timeoutMs: number;
  readonly connection: ConnectionOptions;
  readonly credentials?: Credentials | undefined;
}

/**
 * Returns null if there is no answer in time or the connection is lost. Never rejects.
 * @param request Without `id`.
 */
export async function callNode(
  address: string,
  request: object,
  options: CallOptions,
): Promise<Record<string, unknown> | null> {
  try {
    const target = parseAddress(address);
    const { credentials } = options;
    return await new Promise((resolve) => {
      const { socket } = dial(target, credentials?.tls);
      const connection = new NdjsonConnection(socket, { parser: ndjsonParser, ...options.connection });
      const finish = (answer: Record<string, unknown> | null): void => {
        clearTimeout(timer);
        resolve(answer);
        connection.destroy("the call has ended");
      };
      const timer = setTimeout(() => finish(null), options.timeoutMs);
      connection.start({
        lines: (lines) => {
          const answer = lines.find((line) => line["id"] !== TOKEN_HELLO_ID || line["status"] !== "ok");
          if (answer !== undefined) finish(answer["id"] === TOKEN_HELLO_ID ? null : answer);
        },
        badLine: () => finish(null),
        closed: () => finish(null),
      });
      // Both are sent once the socket is connected.
      if (credentials?.token !== undefined) connection.send(tokenHello(credentials.token));
      connection.send({ id: 1, ...request });
    });
  } catch {
    return null; // not an address
  }
}
