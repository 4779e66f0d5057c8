// A TCP proxy on loopback that limits the bandwidth from the server to its clients.
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

const PIECE_BYTES = 8 * 1024;

export interface SlowLink extends Disposable {
  readonly address: string;
  /** Of each connection. It can be changed at any time; 0 holds everything back. */
  bytesPerMs: number;
  /** Breaks the open connections. What it has held back is lost. */
  cut(): void;
}

export async function slowLink(target: string, bytesPerMs: number): Promise<SlowLink> {
  const [host = "", port] = target.split(":");
  const sockets = new Set<Socket>();
  const relay = async (from: Socket, to: Socket): Promise<void> => {
    const isOpen = (): boolean => !to.destroyed;
    for await (const chunk of from as AsyncIterable<Buffer>)
      for (let at = 0; at < chunk.length && isOpen(); at += PIECE_BYTES) {
        const piece = chunk.subarray(at, at + PIECE_BYTES);
        while (link.bytesPerMs === 0 && isOpen()) await sleep(10);
        to.write(piece);
        await sleep(piece.length / (link.bytesPerMs || Infinity));
      }
  };
  const server = createServer((near) => {
    const far = connect(Number(port), host);
    const end = (): void => {
      near.destroy();
      far.destroy();
    };
    for (const socket of [near, far]) sockets.add(socket.on("error", end));
    near.on("close", end).pipe(far);
    relay(far, near).then(end, end);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const link: SlowLink = {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    bytesPerMs,
    cut: () => {
      for (const socket of sockets) socket.destroy();
      sockets.clear();
    },
    [Symbol.dispose]: () => {
      server.close();
      link.cut();
    },
  };
  return link;
}
