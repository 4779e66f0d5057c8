// Lets commands reach a shared store without a port. For them, the path of its socket is an
// address.

import { existsSync } from "node:fs";
import path from "node:path";
import { CONNECTION, type OpenSession, openSession, unreachable } from "./session.ts";
import { DEADLINE_MS_DEFAULT } from "../../limits.ts";
import { NdjsonConnection } from "../../net/connection.ts";
import { SECRET_FILE, SHARED_SOCKET } from "../../process/data-directory.ts";
import { connectToHolder } from "../../net/store-socket.ts";

/** None unless the store was last opened with `shared`. */
export function socketAddresses(store: string): string[] {
  return existsSync(path.join(store, SECRET_FILE)) ? [path.join(store, SHARED_SOCKET)] : [];
}

export function isSocketAddress(address: string): boolean {
  return path.basename(address) === SHARED_SOCKET;
}

/** Like `openSession`, but also for the socket of a store. */
export const openAnySession: OpenSession = (address, options = {}) => {
  if (!isSocketAddress(address)) return openSession(address, options);
  return openSession(address, { ...options, connect: () => connect(address, options.timeoutMs) });
};

async function connect(address: string, timeoutMs = DEADLINE_MS_DEFAULT): Promise<NdjsonConnection> {
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(), timeoutMs);
  const found = await connectToHolder(path.dirname(address), "leader", timeout.signal)
    .catch((error: NodeJS.ErrnoException) =>
      Promise.reject(unreachable(address, error.code ?? error.message, error.code)),
    )
    .finally(() => clearTimeout(timer));
  if (found) return new NdjsonConnection(found.socket.ref(), CONNECTION);
  if (timeout.signal.aborted) throw unreachable(address, `no answer within ${timeoutMs} ms`);
  throw unreachable(address, "ECONNREFUSED", "ECONNREFUSED");
}
