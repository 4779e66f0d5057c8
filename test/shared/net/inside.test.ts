// The network inside a process. The oracle is what TCP promises: the bytes that were written, in
// order, and none while the reader is paused.
import { setImmediate as nextIteration } from "node:timers/promises";
import fc from "fast-check";
import { expect, test } from "vitest";
import { EMBEDDED_NODE, InsideNetwork } from "../../../shared/net/inside.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import type { Transport } from "../../../shared/net/sockets.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";

function connected(): { network: InsideNetwork; client: Transport; server: Transport; crashes: unknown[] } {
  const crashes: unknown[] = [];
  const network = new InsideNetwork((error) => crashes.push(error));
  const accepted: Transport[] = [];
  network.listen(parseAddress(EMBEDDED_NODE), (socket) => accepted.push(socket));
  const client = network.dialAsClient(EMBEDDED_NODE);
  return { network, client, server: accepted[0] as Transport, crashes };
}

function eventsOf(socket: Transport): string[] {
  const events: string[] = [];
  socket.on("error", ({ message }) => events.push(message));
  for (const name of ["end", "close"] as const) socket.on(name, () => events.push(name));
  return events;
}

const STEP = fc.oneof(
  fc.constantFrom("pause", "resume", "iteration"),
  fc.record({ text: fc.string({ unit: "grapheme" }) }),
  fc.record({ bytes: fc.constantFrom(1, 65_535, 65_536, 65_537, 200_000), fill: fc.nat(255) }),
);

test("a pipe delivers what was written, in order, and not while it is paused", async () => {
  const property = fc.asyncProperty(fc.array(STEP, { maxLength: 20 }), async (steps) => {
    const { client, server } = connected();
    const [sent, received]: [Buffer[], Buffer[]] = [[], []];
    const events = eventsOf(server);
    let isPaused = false;
    server.on("data", (chunk) => {
      if (isPaused || chunk.length > 65_536 || events.length > 0) events.push("a wrong chunk");
      received.push(chunk);
    });
    for (const step of steps) {
      if (step === "iteration") await nextIteration();
      else if (typeof step === "string") {
        isPaused = step === "pause";
        server[step]();
      } else {
        const data = "text" in step ? step.text : Buffer.alloc(step.bytes, step.fill);
        sent.push(Buffer.from(data));
        client.write(data, () => typeof data === "string" || data.fill(0));
      }
      expect(client.writableLength).toBe(client.bytesWritten - Buffer.concat(received).length);
    }
    client.destroySoon();
    isPaused = false;
    server.resume();
    await nextIteration();
    expect(Buffer.concat(received).equals(Buffer.concat(sent))).toBe(true);
    expect(events).toEqual(["end"]);
  });
  await fc.assert(property, { numRuns: LONG ? 600 : 60 });
});

test("an end that is destroyed closes the other one, even if that is paused", async () => {
  const { client, server } = connected();
  const events = eventsOf(server);
  server.pause();
  client.destroy();
  await nextIteration();
  expect(events).toEqual(["the peer cut the connection", "close"]);
});

test("a cut closes all connections, and refuses new ones", async () => {
  const { network, client } = connected();
  const before = eventsOf(client);
  network.cut("it is over");
  const after = eventsOf(network.dialAsClient(EMBEDDED_NODE));
  await nextIteration();
  expect(before).toEqual(["it is over", "close"]);
  expect(after).toEqual([`nothing listens at ${EMBEDDED_NODE}`, "close"]);
});

test("what a server's handler throws is reported instead of uncaught", async () => {
  const { client, server, crashes } = connected();
  const bug = new Error("a bug");
  server.on("data", () => {
    throw bug;
  });
  client.write("x");
  await nextIteration();
  expect(crashes).toEqual([bug]);
});

test("another process that dials the address of an embedded node is told what to do", async () => {
  await expect(openSession(EMBEDDED_NODE, PATIENT)).rejects.toThrow(/is embedded in an application/);
});
