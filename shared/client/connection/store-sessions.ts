// Lets commands and `connect` reach a shared store without a port. For them, the path of its socket
// is the leader's address. They take no part in the election of the holder.

import { constants, existsSync } from "node:fs";
import type { Socket } from "node:net";
import path from "node:path";
import { DEADLINE_MS_DEFAULT } from "../../limits.ts";
import { NdjsonConnection } from "../../net/connection.ts";
import { connectToHolder, type Destination } from "../../net/store-socket.ts";
import { SECRET_FILE, SHARED_SOCKET } from "../../process/data-directory.ts";
import { clearTimeout, setTimeout } from "../../process/timers.ts";
import { isAllowed } from "../../process/user.ts";
import { onAbort } from "../waits/abort.ts";
import type { LeaderFinder } from "./leader-finder.ts";
import {
  CONNECTION,
  type OpenSession,
  openSession,
  type Session,
  type SessionOptions,
  unreachable,
} from "./session.ts";

/** None unless the store was last opened with `shared`. */
export function socketAddresses(store: string): string[] {
  return existsSync(path.join(store, SECRET_FILE)) ? [path.join(store, SHARED_SOCKET)] : [];
}

/** Whether the store was last opened with `shared`, and admits this user. */
export function isSharedWithUser(store: string): boolean {
  return isAllowed(path.join(store, SECRET_FILE), constants.R_OK);
}

export function isSocketAddress(address: string): boolean {
  return path.basename(address) === SHARED_SOCKET;
}

/** Like `openSession`, but also for the socket of a store. */
export const openAnySession: OpenSession = (address, options = {}) =>
  isSocketAddress(address) ? openStoreSession(address, "leader", options) : openSession(address, options);

/** @throws KvError, as `openSession` does */
export function openStoreSession(address: string, to: "leader" | "node", options: SessionOptions): Promise<Session> {
  const connect = async (): Promise<NdjsonConnection> =>
    new NdjsonConnection((await dial(address, to, options)).ref(), CONNECTION);
  return openSession(address, { ...options, connect });
}

/**
 * Opens a session with the leader, which the finder stops using before the holder leaves. So a
 * handover cuts off no write. @throws KvError, as `openSession` does
 */
export async function openWithNotice(address: string, options: SessionOptions, finder: LeaderFinder): Promise<Session> {
  const notice = await dial(address, "notice", options);
  const reliable = { ...options, isReliable: true };
  const session = await openStoreSession(address, "leader", reliable).catch((error: unknown) => {
    notice.destroy();
    throw error;
  });
  const letGo = (): void => void notice.destroy();
  void session.closed.then(letGo);
  if (!notice.readable) {
    session.abandon("it is handing over");
    throw unreachable(address, "the process that runs the store is handing over");
  }
  notice.once("end", () => void stopSending(session, finder).then(letGo, letGo));
  return session;
}

/** Requests are read in order. So once the ping is answered, no earlier one is still unread. */
export async function stopSending(session: Session, finder: LeaderFinder): Promise<void> {
  const answer = session.call({ op: "ping" });
  finder.notLeader(session, undefined);
  await answer;
}

/** @throws KvError NODE_UNREACHABLE */
async function dial(address: string, to: Destination, options: SessionOptions): Promise<Socket> {
  const { timeoutMs = DEADLINE_MS_DEFAULT, helloMs = timeoutMs, signal } = options;
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), signal?.aborted ? 0 : helloMs);
  const unsubscribe = onAbort(signal, () => stop.abort());
  try {
    const found = await connectToHolder(path.dirname(address), to, stop.signal);
    if (found) return found.socket;
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw unreachable(address, code ?? message, code);
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
  if (stop.signal.aborted) throw unreachable(address, `no answer within ${helloMs} ms`);
  throw unreachable(address, "ECONNREFUSED", "ECONNREFUSED");
}
