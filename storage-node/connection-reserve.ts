// Keeps the last connections of a node free for coordinators and other nodes.
//
// Every client that reads keeps a connection to every node, and could take the one that a standby
// needs for its election. But direct reads are only an optimization. So a connection in the reserve
// serves none, and its client reads through the leader.
//
// Its hello is still answered, because the client may be searching for the leader. That answer has
// no incarnation, so the client library hangs up, and tries again after a second. If the node hung
// up, the library would reconnect at each read. Any other reader is closed at its first read.

import { errorAnswer, KvError } from "../shared/errors.ts";
import type { NdjsonConnection } from "../shared/net/connection.ts";
import type { Listener } from "../shared/net/listener.ts";

const RESERVED_MAX = 256;
const CROWDED = "this node is near its limit of connections; read through the leader";

/** Whether the connection that was accepted last is in the reserve. */
export function isInReserve({ connections, connectionsMax }: Listener): boolean {
  return connections.size > connectionsMax - Math.min(RESERVED_MAX, connectionsMax / 4);
}

export class ReservedConnection {
  readonly #connection: NdjsonConnection;
  #isLibrary = false;

  constructor(connection: NdjsonConnection) {
    this.#connection = connection;
  }

  /** Closes the connection if one of these requests is a direct read. */
  admits(lines: readonly Record<string, unknown>[]): boolean {
    this.#isLibrary ||= lines.some(({ op, clientId }) => op === "hello" && clientId !== undefined);
    const read = lines.find(({ op }) => op === "read" || op === "reads");
    if (read === undefined) return true;
    this.#connection.send({ id: read["id"] ?? null, ...errorAnswer(new KvError("OVERLOADED", CROWDED)) });
    this.#connection.close(CROWDED);
    return false;
  }

  send(answer: object): void {
    const isHelloOfLibrary = this.#isLibrary && "revision" in answer;
    this.#connection.send(isHelloOfLibrary ? { ...answer, incarnation: undefined } : answer);
  }
}
