// Carries a session of the client library to the coordinator in this process, without a socket.
//
// Requests are parsed from the session's lines. Answers are passed on as objects.

import type { SessionConnection } from "../../../shared/client/connection/session.ts";
import type { ConnectionHandlers } from "../../../shared/net/connection.ts";
import { queueMicrotask } from "../../../shared/process/timers.ts";
import type { Presented } from "../../../shared/protocol/callers.ts";
import type { LocalClient } from "../../server/client-connections.ts";
import type { OpenLocal, RawAnswer } from "../backend.ts";

export class LocalConnection implements SessionConnection {
  readonly bufferedBytes = 0;
  /** A session only checks whether it grows. */
  receivedBytes = 0;
  isPaused = false;
  readonly #client: LocalClient;
  #handlers: ConnectionHandlers | undefined;
  #answers: RawAnswer[] = [];

  /** @param caller Undefined for an operator. */
  constructor(open: OpenLocal, caller: Presented | undefined) {
    this.#client = open((answer) => this.#answered(answer), caller);
  }

  start(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
  }

  sendRaw(line: string): void {
    if (this.#handlers === undefined) return;
    if (!this.#client.send(JSON.parse(line) as RawAnswer)) this.destroy("this coordinator is stopping");
  }

  flush(): void {}

  expectPayloads(): void {}

  pause(): void {
    this.isPaused = true;
    this.#client.setBehind?.(true);
  }

  resume(): void {
    this.isPaused = false;
    this.#client.setBehind?.(false);
  }

  close(reason: string): void {
    this.destroy(reason);
  }

  destroy(reason: string): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    this.#client.close();
    queueMicrotask(() => handlers?.closed(reason));
  }

  /** The core is still handling events, so the session gets the answers afterwards. */
  #answered(answer: RawAnswer): void {
    this.receivedBytes++;
    if (this.#answers.push(answer) === 1) queueMicrotask(() => this.#deliver());
  }

  #deliver(): void {
    const answers = this.#answers;
    this.#answers = [];
    this.#handlers?.lines(answers);
    // The core refuses such a client for good, and closes only sockets.
    if (answers.some(({ code }) => code === "UNAUTHORIZED")) this.destroy("its token is refused");
  }
}
