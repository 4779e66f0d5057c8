// The etcd requests that the election makes, as effects of the pure core.
// coordinator/server/etcd/gateway.ts translates these requests to etcd's API, and answers each of
// them within a limited time.

import { Future } from "../coroutine.ts";

export type EtcdRequest =
  /** Reads all keys atomically. `isFresh`: after a new lookup, handshake and login. */
  | { readonly op: "read"; readonly keys: readonly string[]; readonly isFresh?: boolean }
  /**
   * Compare-and-set: writes all keys if every revision is as expected. Otherwise it writes none and
   * reads `otherwise`.
   */
  | {
      readonly op: "change";
      readonly expected: readonly Expected[];
      readonly puts: readonly Put[];
      readonly otherwise: readonly string[];
    }
  | { readonly op: "grant"; readonly seconds: number }
  | { readonly op: "keepAlive"; readonly lease: LeaseId }
  | { readonly op: "revoke"; readonly lease: LeaseId };

export type EtcdAnswer =
  /**
   * The answer to `read`, and to a `change` whose expectation failed. Keys that do not exist are
   * missing.
   */
  | { readonly type: "entries"; readonly entries: readonly Entry[] }
  /** Everything was written. */
  | { readonly type: "changed"; readonly revision: number }
  /** The answer to `grant` and `keepAlive`. */
  | { readonly type: "lease"; readonly lease: LeaseId }
  | { readonly type: "leaseOver" }
  | { readonly type: "revoked" }
  /**
   * No answer, or an error, whose text is in the message. The request may or may not have been
   * executed.
   */
  | { readonly type: "silent"; readonly message: string };

/** The lease's number as text, because it has 64 bits. */
export type LeaseId = string;

export interface Put {
  readonly key: string;
  readonly value: string;
  /** The key is deleted when the lease ends. */
  readonly lease?: LeaseId;
}

/** Revision 0: the key must not exist. */
export interface Expected {
  readonly key: string;
  readonly revision: number;
}

export interface Entry {
  readonly key: string;
  readonly value: string;
  /** The revision of the key's last change. */
  readonly revision: number;
}

export interface EtcdEffect {
  readonly type: "etcdRequest";
  readonly call: number;
  readonly request: EtcdRequest;
}

export class EtcdCalls {
  readonly #emit: (effect: EtcdEffect) => void;
  readonly #open = new Map<number, { readonly request: EtcdRequest; readonly future: Future<EtcdAnswer> }>();
  #calls = 0;
  /** Why a request has failed. Cleared as soon as etcd has stored something. */
  problem: string | undefined;

  constructor(emit: (effect: EtcdEffect) => void) {
    this.#emit = emit;
  }

  call(request: EtcdRequest): Future<EtcdAnswer> {
    const call = ++this.#calls;
    const future = new Future<EtcdAnswer>();
    this.#open.set(call, { request, future });
    this.#emit({ type: "etcdRequest", call, request });
    return future;
  }

  answered(call: number, answer: EtcdAnswer): void {
    const open = this.#open.get(call);
    this.#open.delete(call);
    if (!open) return;
    const { request, future } = open;
    // The open connections may work although a new one fails.
    if (request.op === "read" && request.isFresh === true) return future.resolve(answer);
    if (answer.type === "silent") this.problem = answer.message;
    else if (request.op === "change" || request.op === "grant") this.problem = undefined;
    future.resolve(answer);
  }
}
