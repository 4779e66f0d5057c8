// The holder's side of a shared store: the connections of the other processes, and of tools.
//
// The holder must not stay alive for them. Its sockets and timers are unreferenced, but Node.js
// also waits for writes to the disk, and busy guests always have one running. So once a second,
// their requests are held until the log is idle. If the application has nothing left to do, its
// event loop runs empty then. So the guests of all its stores are held at the same time.

import type { Socket } from "node:net";
import { EMBEDDED_LEADER, EMBEDDED_NODE } from "../../../shared/net/inside.ts";
import type { Transport } from "../../../shared/net/sockets.ts";
import { clearInterval, setInterval, setTimeout, sleepUnref, within } from "../../../shared/process/timers.ts";
import type { Held } from "../../../shared/process/unix-sockets.ts";
import { Relay } from "./relay.ts";
import { listenForGuests, removeSocket, type Visitor } from "../../../shared/net/store-socket.ts";

const CHECK_MS = 1_000;
/** A transaction is idle between its writes, so one look at the log is not enough. */
const IDLE_POLLS = 3;
const HOLD_POLLS_MAX = 500;
/** Node.js also waits for writes to a socket. A guest that reads nothing for so long is cut off. */
const STALLED_CHECKS_MAX = 5;
/** How long a blocked guest can delay a handover, and the end of the process after it. */
const BLOCKED_GUEST_MS_MAX = 1_000;

/** What the guests need of the store. */
export interface Host {
  readonly cluster: string;
  dial(address: string): Transport;
  isWriting(): boolean;
  /** Whether the application itself has used the store since the last call. */
  isInUse(): boolean;
}

/** The stores of this process that admit guests. */
const hosts = new Map<Guests, Host>();
let timer: NodeJS.Timeout | undefined;
let isHolding = false;

export class Guests {
  readonly #sockets = new Set<Socket>();
  readonly #relays = new Map<Socket, Relay>();
  readonly #tethers = new Set<Socket>();
  readonly #notices = new Set<Socket>();
  /** Those that came while the store was opening. */
  readonly #waiting: Visitor[] = [];
  #server: Held | undefined;
  #host: Host | undefined;

  /** Guests can connect, and wait for `admit`. @throws an error of the system */
  async listen(store: string): Promise<void> {
    const accepted = (socket: Socket): void => {
      this.#sockets.add(socket);
      socket.on("close", () => {
        for (const sockets of [this.#sockets, this.#relays, this.#tethers, this.#notices]) sockets.delete(socket);
      });
    };
    this.#server = await listenForGuests(store, accepted, (visitor) => this.#serve(visitor));
  }

  /** Replaces the socket and the secret. Connections stay. @throws an error of the system */
  async listenAgain(store: string): Promise<void> {
    this.#stopListening();
    removeSocket(store);
    await this.listen(store);
    if (!this.#host) this.#stopListening(); // the store has begun to close meanwhile
  }

  admit(host: Host): void {
    this.#host = host;
    if (hosts.size === 0) timer = setInterval(check, CHECK_MS).unref();
    hosts.set(this, host);
    for (const visitor of this.#waiting.splice(0)) this.#serve(visitor);
  }

  /** Whether another process has opened the store, and so can take it over. */
  get hasSuccessor(): boolean {
    return this.#tethers.size > 0;
  }

  get areConnected(): boolean {
    return this.#sockets.size > 0;
  }

  /** @returns all relays */
  cutOffStalled(): Relay[] {
    for (const [socket, relay] of this.#relays) if (relay.checkStall() >= STALLED_CHECKS_MAX) socket.destroy();
    return [...this.#relays.values()];
  }

  /** Existing connections stay. */
  admitNoMore(): void {
    this.#stopListening();
    this.#host = undefined;
  }

  /** Resolves when each process has stopped sending, and the store has read all that it sent. */
  async dismiss(): Promise<void> {
    const sockets = [...this.#tethers, ...this.#notices];
    const left = sockets.map((socket) => new Promise((resolve) => socket.end().once("close", resolve)));
    await within(Promise.all(left), BLOCKED_GUEST_MS_MAX);
  }

  /** The guests can still read their last answers. */
  close(): void {
    this.admitNoMore();
    hosts.delete(this);
    if (hosts.size === 0) clearInterval(timer);
    for (const socket of this.#sockets) {
      if (socket.writableLength === 0) socket.destroy();
      else setTimeout(() => socket.destroy(), BLOCKED_GUEST_MS_MAX).unref();
    }
  }

  #stopListening(): void {
    this.#server?.close();
    this.#server = undefined;
  }

  #serve(visitor: Visitor): void {
    const { socket, to } = visitor;
    const host = this.#host;
    if (socket.destroyed) return;
    if (!host) return void this.#waiting.push(visitor);
    visitor.greet(host.cluster);
    if (to === "tether") this.#tethers.add(socket);
    else if (to === "notice") this.#notices.add(socket);
    else this.#relays.set(socket, new Relay(socket, host.dial(to === "node" ? EMBEDDED_NODE : EMBEDDED_LEADER)));
  }
}

function check(): void {
  const relays = [...hosts.keys()].flatMap((guests) => guests.cutOffStalled());
  if (!isAnyInUse() && relays.length > 0 && !isHolding) void letProcessEnd(relays);
}

/** Asks each store, because the question starts its next period. */
function isAnyInUse(): boolean {
  return [...hosts.values()].filter((host) => host.isInUse()).length > 0;
}

async function letProcessEnd(relays: readonly Relay[]): Promise<void> {
  isHolding = true;
  for (const relay of relays) relay.hold(true);
  for (let polls = 0, idle = 0; polls < HOLD_POLLS_MAX && idle < IDLE_POLLS && !isAnyInUse(); polls++) {
    await sleepUnref(1);
    idle = [...hosts.values()].some((host) => host.isWriting()) ? 0 : idle + 1;
  }
  for (const relay of relays) relay.hold(false);
  isHolding = false;
}
