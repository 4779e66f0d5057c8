// Tracks the clients of a coordinator (TCP connections and the in-process REST API), and does
// admission control for their large requests.
//
// The core knows a client only by its number. To avoid head-of-line blocking, each event loop
// iteration admits at most one large request, and the others queue here, in each client's order.

import { LARGE_REQUEST_BYTES } from "../../shared/net/backpressure.ts";
import type { ConnectionHandlers, NdjsonConnection } from "../../shared/net/connection.ts";
import type { Presented } from "../../shared/protocol/callers.ts";
import type { ClientStatus } from "../../shared/protocol/client-messages.ts";
import type { CoordinatorEvent } from "../core/coordinator.ts";
import type { ClientDetails } from "../core/requests/router.ts";
import type { ClientNumber } from "../core/sequencer/operation.ts";

type Line = Readonly<Record<string, unknown>>;

/** A client in this process. It speaks the coordinator's protocol without a socket. */
export interface LocalClient {
  /** Sends a request, with its `id`. Returns false if this coordinator is not running. */
  send(message: Line): boolean;
  /** Backpressure: while the client is behind with reading, large responses wait. */
  readonly setBehind?: (behind: boolean) => void;
  /** Further answers are dropped. */
  close(): void;
}

/** No large request is admitted while the nodes still have this much to write. */
const WRITING_BYTES_MAX = 1024 * 1024;
/** Delayed requests are parsed, so they take several times as much. */
const DELAYED_BYTES_MAX = 16 * 1024 * 1024;

interface Receiver {
  send(message: object): void;
  pass?(message: object): boolean;
  flush?(): void;
}

interface Delayed {
  readonly client: ClientNumber;
  readonly event: CoordinatorEvent;
  readonly bytes: number;
}

export class Clients {
  readonly #enqueue: (event: CoordinatorEvent) => void;
  readonly #writingBytes: () => number;
  readonly #receivers = new Map<ClientNumber, Receiver>();
  readonly #connections = new Map<ClientNumber, NdjsonConnection>();
  readonly #lines = new Map<ClientNumber, number>();
  /** Large requests that wait, and the later requests of the same clients. */
  #delayed: Delayed[] = [];
  /** The number of delayed requests per client. */
  readonly #delayedOf = new Map<ClientNumber, number>();
  #delayedBytes = 0;
  /** Connections that are not read until the core has their requests. */
  readonly #paused = new Map<ClientNumber, NdjsonConnection>();
  /** Whether this iteration already has a large request. */
  #hasLarge = false;
  #lastNumber = 0;

  /**
   * @param enqueue Gives an event to the core.
   * @param writingBytes Returns the size of the values that are being written.
   */
  constructor(enqueue: (event: CoordinatorEvent) => void, writingBytes: () => number) {
    this.#enqueue = enqueue;
    this.#writingBytes = writingBytes;
  }

  get delayedBytes(): number {
    return this.#delayedBytes;
  }

  accept(connection: NdjsonConnection): ConnectionHandlers {
    const client = ++this.#lastNumber;
    this.#receivers.set(client, connection);
    this.#connections.set(client, connection);
    connection.onBacklog = (behind) => this.#enqueue({ type: "clientBehind", client, behind });
    let bytesSeen = 0;
    return {
      identified: (identity) => {
        if ("hash" in identity) connection.token = identity.hash;
        this.#enqueue({ type: "identified", client, peer: connection.peer, identity });
      },
      lines: (lines) => {
        let bytes = connection.receivedBytes - bytesSeen;
        bytesSeen = connection.receivedBytes;
        this.#pauseIfFull(client, connection);
        // Only the first can be large.
        for (const line of lines) {
          this.#received(client, { type: "line", client, line }, bytes);
          bytes = 0;
        }
        this.#lines.set(client, (this.#lines.get(client) ?? 0) + lines.length);
      },
      badLine: ({ code, message }) => {
        const refusal = code === "LINE_TOO_LONG" ? "TOO_LARGE" : "BAD_REQUEST";
        connection.send({ id: null, status: "error", code: refusal, message, retryable: false, outcome: "failed" });
      },
      closed: () => {
        this.#connections.delete(client);
        this.#lines.delete(client);
        this.#disconnected(client);
      },
    };
  }

  /** @param answered Gets every answer. Must not change it. */
  openLocal(answered: (message: Line) => void, isRunning: () => boolean, caller?: Presented): LocalClient {
    const client = ++this.#lastNumber;
    let isIdentified = false;
    this.#receivers.set(client, { send: (message) => answered(message as Line) });
    return {
      send: (message) => {
        // The core knows a token from the first request until `close`, and takes others for admins.
        if (!isRunning() || (caller && !this.#receivers.has(client))) return false;
        if (caller && !isIdentified) this.#enqueue({ ...caller, type: "identified", client, isLocal: true });
        isIdentified = true;
        this.#received(client, { type: "line", client, line: message }, sizeOf(message));
        return true;
      },
      setBehind: (behind) => {
        if (this.#receivers.has(client)) this.#enqueue({ type: "clientBehind", client, behind });
      },
      close: () => {
        if (this.#receivers.has(client)) this.#disconnected(client);
      },
    };
  }

  send(client: ClientNumber, message: object): void {
    const receiver = this.#receivers.get(client);
    if (!(hasOnlyVersions(message) && receiver?.pass?.(message))) receiver?.send(message);
  }

  /** Clients in this process close themselves, when their requests are answered. */
  disconnect(client: ClientNumber): void {
    this.#connections.get(client)?.close("its token is refused");
  }

  flush(client: ClientNumber): void {
    this.#receivers.get(client)?.flush?.();
  }

  /** Admits delayed requests to the next iteration, up to the first large one. */
  iterationEnded(): void {
    this.#hasLarge = false;
    while (this.#delayed.length > 0 && this.#mayBegin(this.#delayed[0] as Delayed)) {
      const { client, event, bytes } = this.#delayed.shift() as Delayed;
      const left = (this.#delayedOf.get(client) ?? 1) - 1;
      if (left === 0) this.#delayedOf.delete(client);
      else this.#delayedOf.set(client, left);
      this.#delayedBytes -= bytes;
      this.#hasLarge = isLarge(bytes);
      this.#enqueue(event);
    }
    for (const [client, connection] of this.#paused) {
      if (this.#delayedOf.has(client)) continue;
      this.#paused.delete(client);
      connection.resume();
    }
  }

  counts(): { readonly connected: number; readonly paused: number } {
    let paused = 0;
    for (const { isPaused } of this.#connections.values()) if (isPaused) paused++;
    return { connected: this.#connections.size, paused };
  }

  /** For the `clients` command, sorted by traffic. */
  status(details: ClientDetails): ClientStatus[] {
    const clients = [...this.#connections].map(([client, connection]): ClientStatus => {
      const { peer: address, receivedBytes, sentBytes, bufferedBytes: unreadBytes, isPaused: paused } = connection;
      const requests = this.#lines.get(client) ?? 0;
      return { address, requests, watches: 0, receivedBytes, sentBytes, unreadBytes, paused, ...details.get(client) };
    });
    const traffic = ({ receivedBytes, sentBytes }: ClientStatus): number => receivedBytes + sentBytes;
    return clients.sort((a, b) => traffic(b) - traffic(a));
  }

  #pauseIfFull(client: ClientNumber, connection: NdjsonConnection): void {
    if (this.#delayedBytes <= DELAYED_BYTES_MAX || this.#paused.has(client)) return;
    this.#paused.set(client, connection);
    connection.pause();
  }

  /** The requests of one client keep their order. */
  #received(client: ClientNumber, event: CoordinatorEvent, bytes: number): void {
    if (!this.#delayedOf.has(client) && this.#mayBegin({ bytes })) {
      this.#hasLarge ||= isLarge(bytes);
      return this.#enqueue(event);
    }
    this.#delayed.push({ client, event, bytes });
    this.#delayedOf.set(client, (this.#delayedOf.get(client) ?? 0) + 1);
    this.#delayedBytes += bytes;
  }

  #mayBegin({ bytes }: Pick<Delayed, "bytes">): boolean {
    return !isLarge(bytes) || (!this.#hasLarge && this.#writingBytes() < WRITING_BYTES_MAX);
  }

  #disconnected(client: ClientNumber): void {
    this.#receivers.delete(client);
    this.#received(client, { type: "clientGone", client }, 0);
  }
}

/** Such an answer to writes shares no object with the core, and needs no backpressure. */
function hasOnlyVersions(answer: object): boolean {
  for (const name in answer)
    if (name !== "id" && name !== "status" && name !== "version" && name !== "written") return false;
  return true;
}

function isLarge(bytes: number): boolean {
  // Twice the usual limit: one socket chunk can hold 64 KiB of small requests and the start of
  // another.
  return bytes >= 2 * LARGE_REQUEST_BYTES;
}

function sizeOf({ value, changes }: Line): number {
  if (Array.isArray(changes)) return (changes as readonly Line[]).reduce((sum, change) => sum + sizeOf(change), 0);
  if (typeof value === "string") return value.length;
  const { base64 } = (value ?? {}) as { readonly base64?: unknown };
  return typeof base64 === "string" ? base64.length : 0;
}
