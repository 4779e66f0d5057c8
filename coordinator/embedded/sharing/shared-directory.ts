// What the election needs of the system: the socket, the lock and the store of one directory. The
// simulator has a second implementation, so nothing here decides a role.

import { existsSync } from "node:fs";
import path from "node:path";
import { allSettled } from "../../../shared/all-settled.ts";
import type { Holder } from "../../../shared/client/connection/attachment.ts";
import { EMBEDDED_NODE } from "../../../shared/net/inside.ts";
import type { Transport } from "../../../shared/net/sockets.ts";
import { connectToHolder } from "../../../shared/net/store-socket.ts";
import { EMBEDDED_MARKER, SECRET_FILE, storeDirectory } from "../../../shared/process/data-directory.ts";
import { recordedPid } from "../../../shared/process/data-lock.ts";
import type { FileLayer } from "../../../storage-node/engine/wal/files.ts";
import { StoreDirectory } from "../directory.ts";
import type { Home } from "../home.ts";
import { EmbeddedStore } from "../store.ts";
import { onNaturalEnd } from "./natural-end.ts";

export type HeldStore = Pick<
  EmbeddedStore,
  | "cluster"
  | "failed"
  | "failure"
  | "hasGuests"
  | "checkHealth"
  | "keepListening"
  | "serve"
  | "dial"
  | "read"
  | "scan"
  | "close"
>;

/** The connection on which a guest learns that the holder leaves. */
export interface Tether extends Holder {
  readonly cluster: string;
  readonly ended: Promise<unknown>;
  /** Closes it once the clients have stopped sending. A holder that hands over waits for that. */
  release(): void;
}

export interface SharedDirectory {
  readonly path: string;
  hasStore(): boolean;
  /** Whether its latest holder has passed `shared`. */
  isShared(): boolean;
  /** Empty if it is unknown. */
  holderPid(): string;
  /** See `connectToHolder`. */
  tether(signal: AbortSignal): Promise<Tether | undefined>;
  /** Like `tether`, but for a client. */
  link(address: string, signal: AbortSignal): Promise<Transport | undefined>;
  /** Tries the lock once, and opens the store. @throws KvError */
  start(isTakeover: boolean, locked: () => void): Promise<HeldStore>;
  readonly onNaturalEnd: typeof onNaturalEnd;
}

export function sharedDirectory(directory: string, files?: FileLayer): SharedDirectory {
  const store = storeDirectory(directory);
  return {
    path: directory,
    hasStore: () => existsSync(path.join(store, EMBEDDED_MARKER)),
    isShared: () => existsSync(path.join(store, SECRET_FILE)),
    holderPid: () => recordedPid(store),
    tether: (signal) => tetherTo(store, signal),
    link: async (address, signal) =>
      (await connectToHolder(store, address === EMBEDDED_NODE ? "node" : "leader", signal))?.socket,
    start: (isTakeover, locked) => {
      const claim = async (): Promise<Home> => {
        const home = await StoreDirectory.claim(directory, 0);
        locked();
        return home;
      };
      return EmbeddedStore.open(directory, { claim, files, isShared: true, isTakeover });
    },
    onNaturalEnd,
  };
}

async function tetherTo(store: string, signal: AbortSignal): Promise<Tether | undefined> {
  const found = await connectToHolder(store, "tether", signal);
  if (!found) return undefined;
  const { socket, pid, cluster } = found;
  const tether = {
    pid,
    cluster,
    isLeaving: false,
    beforeLeaving: new Set<() => Promise<unknown>>(),
    ended: new Promise((resolve) => socket.once("end", resolve).once("close", resolve)),
    release: (): void => {
      tether.isLeaving = true;
      void allSettled([...tether.beforeLeaving].map((finish) => finish())).then(() => socket.destroy());
    },
  };
  return tether;
}
