import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, test } from "vitest";
import { reset } from "./reset.ts";

async function socketPair(): Promise<[Socket, Socket]> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const peer = connect((server.address() as AddressInfo).port, "127.0.0.1").resume();
  const [socket] = (await once(server, "connection")) as [Socket];
  server.close();
  return [socket, peer];
}

test("the peer of an open socket sees a reset", async () => {
  const [socket, peer] = await socketPair();
  reset(socket);
  expect(await once(peer, "error")).toMatchObject([{ code: "ECONNRESET" }]);
});

test("a socket closes without an error while its shutdown is pending", async () => {
  const [socket] = await socketPair();
  await new Promise((resolve) => process.nextTick(resolve, socket.end()));
  reset(socket);
  expect(await once(socket, "close")).toEqual([false]);
});
