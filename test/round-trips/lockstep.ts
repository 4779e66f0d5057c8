// Counts round trips, on all connections that this process opens from now on.
//
// It holds back what the server sends until every request has its answer, and then delivers all at
// once. That is one round trip. The server's pushes, such as the changes of a watch, cost none.
import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { setImmediate as nextIteration } from "node:timers/promises";
import { answersIn, ROW_FIELDS } from "../../shared/protocol/compact.ts";
import { PATIENT } from "../support/patient.ts";

/** More than a client needs to react to an answer, and to flush its next requests. */
const ITERATIONS = 10;

type Line = { readonly id?: number; readonly ops?: readonly Line[]; readonly rows?: readonly unknown[] };

export class Lockstep {
  onRoundTrip: () => void = () => {};
  /** The ids of each connection's unanswered requests. */
  readonly #unanswered = new Map<Socket, Set<unknown>>();
  readonly #held: (() => void)[] = [];
  #hasAsked = false;
  #onEvent: () => void = () => {};

  constructor() {
    subscribe("net.client.socket", (message) => this.#intercept((message as { socket: Socket }).socket));
  }

  /** Delivers answers until the work has ended. */
  async run<Result>(work: () => Result): Promise<{ readonly trips: number; readonly result: Awaited<Result> }> {
    const state = { isOver: false };
    const end = (): void => {
      state.isOver = true;
      this.#onEvent();
    };
    const result = Promise.resolve(work());
    result.then(end, end);
    for (let trips = 0; ;) {
      await this.#untilAnswered();
      if (state.isOver) return { trips, result: await result };
      if (this.#hasAsked) {
        this.#hasAsked = false;
        trips++;
        this.onRoundTrip();
      }
      if (this.#held.length === 0) await this.#nextEvent();
      else for (const deliver of this.#held.splice(0)) deliver();
    }
  }

  async #untilAnswered(): Promise<void> {
    const isWaiting = (): boolean => [...this.#unanswered].some(([socket, ids]) => socket.connecting || ids.size > 0);
    for (let idle = 0; idle < ITERATIONS || isWaiting(); idle++) {
      if (isWaiting()) {
        idle = 0;
        await this.#nextEvent();
      }
      await nextIteration();
    }
  }

  #nextEvent(): Promise<void> {
    return new Promise((resolve) => (this.#onEvent = resolve));
  }

  #intercept(socket: Socket): void {
    const ids = new Set<unknown>();
    this.#unanswered.set(socket, ids);
    const sent = lineReader(({ id, ops, rows }) => {
      const batched = ops?.map((op) => op.id) ?? rows?.filter((_field, at) => at % ROW_FIELDS === 0);
      for (const each of batched ?? [id]) ids.add(each);
      this.#hasAsked = true;
    });
    const received = lineReader((line) => {
      for (const { id } of [line, ...answersIn(line)]) ids.delete(id);
    });
    const [write, emit] = [socket.write.bind(socket), socket.emit.bind(socket)];
    // Connecting resets this method.
    socket.once("connect", () => {
      socket.write = (chunk: string | Uint8Array, ...rest: unknown[]) => {
        sent(Buffer.from(chunk));
        // The server runs on real time, which must not end a request.
        const patient = Buffer.from(chunk)
          .toString()
          .replaceAll(/"timeoutMs":\d+/g, `"timeoutMs":${PATIENT.timeoutMs}`);
        return write(patient, ...(rest as []));
      };
    });
    socket.emit = (event: string, ...args: unknown[]) => {
      this.#onEvent();
      if (event === "close") this.#unanswered.delete(socket);
      if (event !== "data") return emit(event, ...args);
      const chunk = Buffer.from(args[0] as Buffer); // the library reuses its buffer
      received(chunk);
      this.#held.push(() => socket.destroyed || emit("data", chunk));
      return true;
    };
  }
}

function lineReader(onLine: (line: Line) => void): (chunk: Buffer) => void {
  let rest = "";
  return (chunk) => {
    const lines = (rest + chunk.toString("latin1")).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) onLine(JSON.parse(line) as Line);
  };
}
