// Limits the pipelined requests that the server reads in one event loop iteration.
//
// Node.js parses all requests that have arrived, on all connections. The memory budget evicts
// clients that pipeline too many, but their requests are freed only when the iteration ends. So
// beyond the limit, no connection is read until then.

import type { Server } from "node:http";
import { Server as SecureServer } from "node:https";
import type { Socket } from "node:net";
import { setImmediate } from "../../shared/process/timers.ts";

const PIPELINED_MAX = 1_024;

export function limitPipelining(server: Server): void {
  /** In the order in which they resume. One that has pipelined moves to the end. */
  const sockets = new Set<Socket>();
  let paused: readonly Socket[] = [];
  let pipelined = 0;
  const iterationEnded = (): void => {
    for (const socket of paused) socket.resume();
    paused = [];
    pipelined = 0;
  };
  server.on(server instanceof SecureServer ? "secureConnection" : "connection", (socket: Socket) => {
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
  });
  server.on("request", ({ socket }, response) => {
    if (response.socket !== null) return;
    if (sockets.delete(socket)) sockets.add(socket);
    if (pipelined++ === 0) setImmediate(iterationEnded);
    if (pipelined !== PIPELINED_MAX) return;
    // Those that are paused already wait for something else.
    paused = [...sockets].filter((other) => other !== socket && !other.isPaused());
    for (const other of paused) other.pause();
  });
}
