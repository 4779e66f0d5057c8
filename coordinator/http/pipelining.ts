// Limits the pipelined requests that the server reads in one event loop iteration, and ends their
// responses with their connection.
//
// Node.js parses all requests that have arrived, on all connections. The memory budget evicts
// clients that pipeline too many, but their requests are freed only when the iteration ends. So
// beyond the limit, no connection is read until then.

import type { Server, ServerResponse } from "node:http";
import { Server as SecureServer } from "node:https";
import type { Socket } from "node:net";
import { setImmediate } from "../../shared/process/timers.ts";

const PIPELINED_MAX = 1_024;

export function limitPipelining(server: Server): void {
  /**
   * Each with the responses that wait for it, in the order in which they resume. One that has
   * pipelined moves to the end.
   */
  const sockets = new Map<Socket, Set<ServerResponse>>();
  let paused: readonly Socket[] = [];
  let pipelined = 0;
  const iterationEnded = (): void => {
    for (const socket of paused) socket.resume();
    paused = [];
    pipelined = 0;
  };
  server.on(server instanceof SecureServer ? "secureConnection" : "connection", (socket: Socket) => {
    sockets.set(socket, new Set());
    socket.once("close", () => {
      sockets.get(socket)?.forEach(abandon);
      sockets.delete(socket);
    });
  });
  server.on("request", ({ socket }, response) => {
    const responses = response.socket === null ? sockets.get(socket) : undefined;
    if (responses === undefined) return;
    sockets.delete(socket);
    sockets.set(socket, responses.add(response));
    response.once("socket", () => responses.delete(response));
    if (pipelined++ === 0) setImmediate(iterationEnded);
    if (pipelined !== PIPELINED_MAX) return;
    // Those that are paused already wait for something else.
    paused = [...sockets.keys()].filter((other) => other !== socket && !other.isPaused());
    for (const other of paused) other.pause();
  });
}

/** Node.js 20 does not close a response that waits, so its watch or reader would never end. */
function abandon(response: ServerResponse): void {
  if (!response.destroyed) response.destroy().emit("close");
}
