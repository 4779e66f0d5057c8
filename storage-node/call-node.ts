// One request to another node, over a new connection: to copy a slot (M1) or to check whether the
// node can be reached. These calls are rare, so keeping connections open would not pay.

import { errorAnswer, KvError } from "../shared/errors.ts";
import { parseAddress } from "../shared/model/address.ts";
import { NO_ANSWER, TOKEN_REFUSED, type Unreachable, unreachedText } from "../shared/model/unreachable.ts";
import { type Credentials, TOKEN_HELLO_ID, tokenHello } from "../shared/net/auth.ts";
import { type ConnectionOptions, NdjsonConnection } from "../shared/net/connection.ts";
import { ndjsonParser } from "../shared/net/ndjson-parser.ts";
import { dial, watchFailure } from "../shared/net/sockets.ts";
import { clearTimeout, setTimeout } from "../shared/process/timers.ts";

/** Shorter than the leader waits for a copy, so that it learns which node is out of reach. */
const CONNECT_MS_MAX = 4_000;

export interface CallOptions {
  /** For connecting and answering together. */
  readonly timeoutMs: number;
  readonly connection: ConnectionOptions;
  readonly credentials?: Credentials | undefined;
}

/**
 * Never rejects. Without an answer, the result is NODE_UNREACHABLE with the reason.
 * @param request Without `id`.
 */
export async function callNode(
  address: string,
  request: object,
  options: CallOptions,
): Promise<Record<string, unknown>> {
  const unreachable = (why: Unreachable): Record<string, unknown> => ({
    ...errorAnswer(new KvError("NODE_UNREACHABLE", `it ${unreachedText([{ address, ...why }])}`)),
  });
  try {
    const target = parseAddress(address);
    const { credentials } = options;
    return await new Promise((resolve) => {
      const { socket } = dial(target, credentials?.tls);
      const connection = new NdjsonConnection(socket, { parser: ndjsonParser, ...options.connection });
      let failure = watchFailure(socket);
      const finish = (answer: Record<string, unknown>): void => {
        clearTimeout(timer);
        clearTimeout(connecting);
        resolve(answer);
        connection.destroy("the call has ended");
      };
      const timer = setTimeout(() => finish(unreachable(NO_ANSWER)), options.timeoutMs);
      const connecting = setTimeout(() => finish(unreachable(NO_ANSWER)), CONNECT_MS_MAX);
      socket.once("connect", () => clearTimeout(connecting));
      connection.start({
        lines: (lines) => {
          failure = () => NO_ANSWER;
          const answer = lines.find((line) => line["id"] !== TOKEN_HELLO_ID || line["status"] !== "ok");
          if (answer !== undefined) finish(answer["code"] === "UNAUTHORIZED" ? unreachable(TOKEN_REFUSED) : answer);
        },
        badLine: () => finish(unreachable(NO_ANSWER)),
        closed: () => finish(unreachable(failure())),
      });
      // Both are sent once the socket is connected.
      if (credentials?.token !== undefined) connection.send(tokenHello(credentials.token));
      connection.send({ id: 1, ...request });
    });
  } catch {
    return unreachable({ reason: "no such name" }); // not an address
  }
}
