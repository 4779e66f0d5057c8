// Finds a program whose port a new server would take over without an error.
//
// macOS and Windows let a server listen on 127.0.0.1:6379 while another, such as a Redis in Docker,
// listens on all interfaces. The more specific address then gets the connections. Only an attempt
// to connect shows the other one. Linux refuses the second server itself.

import { connect } from "node:net";
import type { Address } from "../model/address.ts";
import { reachableHost } from "./sockets.ts";

/** A machine answers itself at once, unless the address is not its own. */
const CONNECT_MS_MAX = 1_000;

export function hasHiddenListener({ host, port }: Address): Promise<boolean> {
  if (process.platform === "linux" || port === 0) return Promise.resolve(false);
  return new Promise((resolve) => {
    const socket = connect(port, reachableHost(host));
    const settle = (isTaken: boolean): void => {
      socket.destroy();
      resolve(isTaken);
    };
    socket.setTimeout(CONNECT_MS_MAX, () => settle(false));
    socket.once("error", () => settle(false));
    // If the system picks this same port as the local one, the socket connects to itself.
    socket.once("connect", () => settle(socket.localPort !== port));
  });
}
