// Paces the direct reads of clients, whose values may be large.
//
// The requests of a client are handled one by one, and only as fast as it reads the answers. All
// clients together get a slice of each event loop iteration. Without that, a burst of large reads
// would delay the leader's heartbeats for seconds. And it would overrun the memory budget, because
// the output of an evicted client is freed only when the iteration ends.
//
// Coordinators are exempt. They are recognised by their first request that a client would not send.

import type { NdjsonConnection } from "../shared/net/connection.ts";
import { parsedBytes } from "../shared/net/parsed-bytes.ts";
import type { TimeSlice } from "../shared/process/time-slice.ts";

type Line = Record<string, unknown>;

/** What clients may ask a node. Everything else comes from coordinators and other nodes. */
const CLIENT_REQUESTS: ReadonlySet<unknown> = new Set(["hello", "read", "reads", "ping", "stats"]);

export class ClientReads {
  /** Such a connection is never exempt, whatever it sends. */
  isApplication = false;
  readonly #connection: NdjsonConnection;
  readonly #slice: TimeSlice;
  readonly #handle: (lines: readonly Line[]) => void;
  #isClient = true;
  #isBacklogged = false;
  #waitsForSlice = false;
  #waiting: readonly Line[] = [];

  constructor(connection: NdjsonConnection, slice: TimeSlice, handle: (lines: readonly Line[]) => void) {
    this.#connection = connection;
    this.#slice = slice;
    this.#handle = handle;
    connection.onBacklog = (isBacklogged) => {
      this.#isBacklogged = isBacklogged;
      if (!isBacklogged) this.take([]);
    };
  }

  take(lines: readonly Line[]): void {
    if (this.#isClient && !this.isApplication && !lines.every(({ op }) => CLIENT_REQUESTS.has(op))) {
      this.#isClient = false;
      this.#connection.disableBackpressure();
    }
    const waiting = this.#waiting.length === 0 ? lines : [...this.#waiting, ...lines];
    let taken = this.#isClient ? 0 : waiting.length;
    if (!this.#isClient) this.#handle(waiting);
    while (taken < waiting.length && this.#mayContinue()) this.#handle([waiting[taken++] as Line]);
    this.#waiting = waiting.slice(taken);
    this.#connection.keptBytes = taken === waiting.length ? 0 : parsedBytes(this.#waiting);
  }

  #mayContinue(): boolean {
    // The core has forgotten the token of a closed connection.
    if (!this.#connection.open || this.#isBacklogged || this.#waitsForSlice) return false;
    if (this.#slice.hasTimeLeft()) return true;
    this.#waitsForSlice = true;
    this.#connection.pause();
    this.#slice.wait(() => {
      this.#waitsForSlice = false;
      if (!this.#isClient) return;
      this.#connection.resume();
      this.take([]);
    });
    return false;
  }
}
