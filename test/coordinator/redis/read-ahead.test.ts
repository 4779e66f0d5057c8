// The limit of what the port buffers for a client that reads no replies.
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { ReadAhead } from "../../../coordinator/redis/read-ahead.ts";

const MIB = 1024 * 1024;

test("a blocked connection is read up to the limit, and then reported as stuck", async () => {
  const server = createServer({ pauseOnConnect: true }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1").on("error", () => {});
  const [socket] = (await once(server, "connection")) as [Socket];
  onTestFinished(() => {
    for (const each of [client, socket]) each.destroy();
    server.close();
  });
  client.write(Buffer.alloc(4 * MIB));
  let bytes = 0;
  await new Promise<void>((stuck) => {
    const reader = { pause: () => socket.pause(), resume: () => socket.resume(), stuck };
    const readAhead = new ReadAhead(socket, reader, { afterMs: 1, bytesMax: MIB, stuckMs: 20 });
    socket.on("data", (chunk: Buffer) => readAhead.blocked((bytes += chunk.length)));
    readAhead.blocked(0);
  });
  expect(bytes).toBeGreaterThanOrEqual(MIB);
  expect(bytes).toBeLessThan(2 * MIB);
});
