// Counts the memory of HTTP connections against the server's budget: the bodies that they are
// sending, the requests that they have pipelined, and the responses that they have not read.
//
// It sits below all routes, in the class of responses that Node.js lets a server choose. So no
// route can forget it. A small request with a small response is never counted.

import { type IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { LARGE_REQUEST_BYTES } from "../../shared/net/backpressure.ts";
import { COUNTED_BYTES_MIN, type Holder, type MemoryBudget } from "../../shared/net/memory-budget.ts";
import { peerOf } from "../../shared/net/sockets.ts";
import { tokenOf } from "./callers.ts";

/** The objects of a request and its response. */
const EXCHANGE_BYTES = 8 * 1024;
/** What a socket keeps for one write of a chunked response, beside its bytes. */
const WRITE_BYTES = 256;
/** A longer text is written as bytes, so that it waits outside the heap, and only once. */
const LONG_TEXT_CHARS = 16 * 1024;

const KEPT_BYTES = new WeakMap<ServerResponse, () => number>();

/** @param keptBytes What a route has read ahead. It counts while the client is behind. */
export function countWithOutput(response: ServerResponse, keptBytes: () => number): void {
  KEPT_BYTES.set(response, keptBytes);
}

export class HttpMemory {
  /** For the option `ServerResponse` of the server. */
  readonly Response: typeof ServerResponse;
  readonly #budget: MemoryBudget;
  readonly #connections = new WeakMap<Socket, HttpConnection>();

  constructor(budget: MemoryBudget) {
    this.#budget = budget;
    this.Response = countedResponses((response) => this.#connectionOf(response).wrote(response));
  }

  /** Call it for every request, once its caller is known. */
  began({ headers }: IncomingMessage, response: ServerResponse): void {
    const isPipelined = response.socket === null;
    const hasBody = Number(headers["content-length"]) >= COUNTED_BYTES_MIN || "transfer-encoding" in headers;
    if (isPipelined || hasBody) this.#connectionOf(response).began(response);
  }

  #connectionOf({ req: { socket } }: ServerResponse): HttpConnection {
    const connection = this.#connections.get(socket) ?? new HttpConnection(socket, this.#budget);
    this.#connections.set(socket, connection);
    return connection;
  }
}

/** @param wrote Called after each write that the kernel has not taken. */
function countedResponses(wrote: (response: ServerResponse) => void): typeof ServerResponse {
  return class<Request extends IncomingMessage> extends ServerResponse<Request> {
    override write(chunk: unknown, ...rest: unknown[]): boolean {
      const hasRoom = super.write(isLongText(chunk, rest[0]) ? sharedBytes(chunk) : chunk, ...(rest as []));
      // Node.js would write at the next tick, when a change for 2,000 watchers is here 2,000 times.
      if (!hasRoom) this.socket?.uncork();
      if (this.writableLength >= COUNTED_BYTES_MIN) wrote(this);
      return hasRoom;
    }

    override end(chunk?: unknown, ...rest: unknown[]): this {
      super.end(isLongText(chunk, rest[0]) ? Buffer.from(chunk) : chunk, ...(rest as []));
      if (this.writableLength >= COUNTED_BYTES_MIN) wrote(this);
      return this;
    }
  };
}

function isLongText(chunk: unknown, encoding: unknown): chunk is string {
  return typeof chunk === "string" && chunk.length >= LONG_TEXT_CHARS && typeof encoding !== "string";
}

let latest = { text: "", bytes: Buffer.alloc(0) };

/** The watchers of a change get the same event, one after the other. */
function sharedBytes(text: string): Buffer {
  if (text !== latest.text) latest = { text, bytes: Buffer.from(text) };
  return latest.bytes;
}

interface Exchange {
  /** When it was last measured. */
  bytes: number;
  /** Since its output was last empty. */
  writes: number;
}

class HttpConnection implements Holder {
  readonly peer: string;
  token = "";
  readonly #socket: Socket;
  readonly #budget: MemoryBudget;
  /** In the order of their requests. */
  readonly #exchanges = new Map<ServerResponse, Exchange>();
  #bytes = 0;

  constructor(socket: Socket, budget: MemoryBudget) {
    this.peer = peerOf(socket);
    this.#socket = socket;
    this.#budget = budget;
    socket.once("close", () => budget.release(this));
  }

  get heldBytes(): number {
    if (this.#socket.destroyed) return 0;
    // Only the first response is being sent.
    const [first] = this.#exchanges.keys();
    if (first) this.#measure(first);
    return this.#bytes;
  }

  /** Node.js reads a body only once a route asks for it. */
  get isWaiting(): boolean {
    const [first] = this.#exchanges.keys();
    const isSending = first?.req.complete === false && first.req.readableFlowing === true;
    return this.#socket.writableLength === 0 && !isSending;
  }

  evict(): void {
    this.#socket.destroy();
  }

  began(response: ServerResponse): void {
    this.#measure(response);
    for (const event of ["resume", "end"])
      response.req.once(event, () => this.#exchanges.has(response) && this.#update(response, true));
    this.#update(response, true);
  }

  wrote(response: ServerResponse): void {
    if (this.#socket.destroyed) return;
    this.#measure(response).writes++;
    this.#update(response, false);
  }

  #update(response: ServerResponse, progressed: boolean): void {
    this.token = tokenOf({ raw: response.req });
    this.#measure(response);
    this.#budget.update(this, progressed);
  }

  #measure(response: ServerResponse): Exchange {
    const exchange = this.#exchanges.get(response) ?? this.#add(response);
    const { req, socket, writableLength } = response;
    if (writableLength === 0) exchange.writes = 0;
    const kept = writableLength === 0 ? 0 : (KEPT_BYTES.get(response)?.() ?? 0);
    const output = writableLength + exchange.writes * WRITE_BYTES + kept;
    const bytes = output + bodyBytes(req) + (socket === null ? EXCHANGE_BYTES : 0);
    this.#bytes += bytes - exchange.bytes;
    exchange.bytes = bytes;
    return exchange;
  }

  #add(response: ServerResponse): Exchange {
    const exchange = { bytes: 0, writes: 0 };
    this.#exchanges.set(response, exchange);
    response.on("drain", () => this.#budget.update(this, true));
    response.once("close", () => {
      this.#exchanges.delete(response);
      this.#bytes -= exchange.bytes;
      this.#budget.update(this, true);
    });
    return exchange;
  }
}

/** While a large body arrives, backpressure has set memory aside for the rest of it. */
function bodyBytes({ headers, complete }: IncomingMessage): number {
  const bytes = Number(headers["content-length"] ?? ("transfer-encoding" in headers ? LARGE_REQUEST_BYTES : 0));
  return complete ? bytes : Math.min(bytes, LARGE_REQUEST_BYTES);
}
