// What a client needs of an embedded store.
//
// The store may come from another copy of this package, even of another version: after a reload in
// a development server, for example. So these types can only be extended.
import type { Transport } from "../../net/sockets.ts";
import type { ScanAnswer, ScanRequest } from "../../protocol/client-messages.ts";
import type { LocalValue } from "../../protocol/node-messages.ts";

/** One client's share of a store. */
export interface Attachment {
  /** The real path. */
  readonly directory: string;
  /** Connects to the storage node if this is its address, else to the leader. @throws KvError */
  dial(address: string): Transport;
  /**
   * For a shared store: like `dial`, but to the process that runs it. Undefined if that is this
   * one, and `dial` works. @throws KvError
   */
  readonly reach?: (address: string, signal: AbortSignal | undefined) => Promise<GuestLink | undefined>;
  /** Reads a key without a message. A store of another version may lack it. */
  readonly read?: ReadLocally;
  /** The same for a page of a scan or a count. */
  readonly scan?: ScanLocally;
  /** The store closes with its last attachment. Never rejects. */
  release(): Promise<void>;
}

export interface GuestLink {
  readonly transport: Transport;
  readonly holder: Holder;
}

/** Another process that runs a shared store. */
export interface Holder {
  readonly pid: number;
  readonly isLeaving: boolean;
  /** Called when it hands over. It keeps its connections open until they have all settled. */
  readonly beforeLeaving: Set<() => Promise<unknown>>;
}

/** @returns null if the key has no value, and undefined if a request has to be sent */
export type ReadLocally = (key: string) => LocalValue | null | undefined;

/** @returns undefined if a request has to be sent */
export type ScanLocally = (request: Omit<ScanRequest, "id">) => ScanAnswer | undefined;
