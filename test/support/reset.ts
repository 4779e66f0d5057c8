// Resets a TCP connection whose peer may just have closed it.
import type { Socket } from "node:net";

/**
 * Node.js answers a FIN with a shutdown. While that is pending, `resetAndDestroy` fails with EINVAL
 * and leaks the handle. So a socket that has ended is only destroyed.
 */
export function reset(socket: Socket): void {
  if (socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}
